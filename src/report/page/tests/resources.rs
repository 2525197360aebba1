//! The table of the resources, and the graphs.

use super::*;
use crate::model::ResourceUse;

fn sample(seconds_ago: i64) -> ResourceUse {
    ResourceUse {
        at: since_1970(NOW).expect("a time").as_millis() as i64 - 1000 * seconds_ago,
        network_in: Some(12 << 20),
        network_out: Some(30 << 20),
        disk_read: Some(0),
        disk_written: Some(11 << 20),
        disk_write_micros: Some(1800),
        disk_wait_percent: None,
        cpu_percent: Some(31),
        heap_percent: Some(44),
        paused_percent: Some(1),
        disk_free_percent: Some(42),
    }
}

fn slow(seconds_ago: i64) -> ResourceUse {
    ResourceUse { disk_write_micros: Some(1_900_000), disk_wait_percent: Some(93), ..sample(seconds_ago) }
}

#[test]
fn the_sick_figure_stands_out_and_old_figures_have_their_age() {
    let mut seen = cluster();
    seen["nodes"][1]["report"]["figures"]["resources"] = json!(sample(3));
    seen["nodes"][1]["resources"] = json!(slow(50));
    let node = &mut seen["nodes"][2];
    node["report"] = Value::Null;
    node["resources"] = json!(slow(50));
    node["shortages"] = json!([{"code": "disk-slow"}, {"code": "swapping"}]);
    check(
        Some(Ok(seen)),
        &[
            "kafkanode1 | unknown\n",
            "kafkanode2 | 12.0 MB/s | 30.0 MB/s | 0 kB/s | 11.0 MB/s | 1.8 ms | - | 31 % | 44 % | 1 % | 42 % | now",
            "kafkanode3 disk-slow swapping | 12.0 MB/s",
            " | 1.9 s ! | 93 % ! | 31 % | 44 % | 1 % | 42 % | 50 s ago",
        ],
    );
}

#[test]
fn a_sample_with_an_impossible_time_has_no_age() {
    for at in [i64::MIN, sample(-60).at, i64::MAX] {
        let mut seen = cluster();
        seen["nodes"][2]["report"] = Value::Null;
        seen["nodes"][2]["resources"] = json!(ResourceUse { at, disk_write_micros: Some(u64::MAX), ..sample(0) });
        check(Some(Ok(seen)), &[" | 42 % | unknown"]);
    }
}

#[test]
fn one_slow_sample_stays_in_the_graph() {
    let mut hour = LastHour::default();
    for ago in (0..900).rev() {
        hour.add(&if ago == 500 { slow(4 * ago) } else { sample(4 * ago) });
    }
    let own = serde_json::from_value(report("kafkanode1")).expect("a report");
    let page = render(&own, None, None, &hour);
    assert!(page.contains("Disk latency: 1.8 ms to 1.9 s") && page.contains("<small>2 s</small>"), "{page}");
}
