// relay DEVICE..: creates these TUN devices, and passes each IPv4 packet on after a delay. The last byte of its
// destination chooses the device: 1 the first, and so on; any higher number the last.
//
// It prints a line when the devices exist. Each line on stdin is a new delay in microseconds, and the end of stdin ends it.
// The devices offload TCP's segmentation as a network card does, so one call passes up to 64 kB.
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <linux/virtio_net.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

constexpr int MOST_DEVICES = 8;
// The offset of the last byte of the destination.
constexpr size_t HOST = sizeof(struct virtio_net_hdr) + 19;
constexpr size_t LARGEST = sizeof(struct virtio_net_hdr) + 65536;
constexpr long SECOND = 1'000'000'000;

struct packet {
    struct packet *next;
    long due;
    ssize_t size;
    unsigned char bytes[LARGEST];
};

static long now() {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * SECOND + time.tv_nsec;
}

static int create(const char *name) {
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR};
    strncpy(request.ifr_name, name, IFNAMSIZ - 1);
    int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (device < 0 || ioctl(device, TUNSETIFF, &request) || ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4))
        err(1, "create %s", name);
    return device;
}

int main(int count, char **words) {
    int devices = count - 1;
    if (devices < 2 || devices > MOST_DEVICES) errx(2, "usage: relay DEVICE DEVICE..");
    struct pollfd inputs[MOST_DEVICES + 1] = {};
    for (int n = 0; n < devices; n++) inputs[n] = (struct pollfd){.fd = create(words[n + 1]), .events = POLLIN};
    inputs[devices] = (struct pollfd){.fd = STDIN_FILENO, .events = POLLIN};
    // By default a timer may be 50 microseconds late.
    prctl(PR_SET_TIMERSLACK, 1);
    puts("ready");
    fflush(stdout);

    long delay = 0;
    // Packets that were passed on are used again, the latest first, because that one is in the processor's cache.
    struct packet *first = nullptr, **end = &first, *spare = nullptr;
    for (;;) {
        long left = first ? first->due - now() : SECOND - 1;
        ppoll(inputs, devices + 1, &(struct timespec){.tv_nsec = left > 0 ? left : 0}, nullptr);
        if (inputs[devices].revents) {
            char line[32] = {};
            if (read(STDIN_FILENO, line, sizeof line - 1) <= 0) return 0;
            delay = atol(line) * 1000;
        }
        for (int n = 0; n < devices; n++) {
            while (inputs[n].revents) {
                if (!spare && !(spare = calloc(1, sizeof *spare))) err(1, "allocate a packet");
                struct packet *packet = spare;
                if ((packet->size = read(inputs[n].fd, packet->bytes, LARGEST)) <= 0) break;
                spare = packet->next;
                packet->next = nullptr;
                packet->due = now() + delay;
                *end = packet;
                end = &packet->next;
            }
        }
        while (first && first->due <= now()) {
            struct packet *packet = first;
            int host = packet->bytes[HOST];
            int device = inputs[host >= 1 && host <= devices ? host - 1 : devices - 1].fd;
            // A device that is not up yet loses the packet.
            [[maybe_unused]] ssize_t written = write(device, packet->bytes, packet->size);
            if (!(first = packet->next)) end = &first;
            packet->next = spare;
            spare = packet;
        }
    }
}
