//! The login servers of a company: one for OAuth, and MIT's KDC.

use std::fs;
use std::io::Read;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::Signal;

use crate::cluster::START;
use crate::cluster::bed::{Bed, signal};
use crate::cluster::long::securing::clients::java;
use crate::cluster::long::sick_broker::run;

pub struct Server(Child);

impl Server {
    /// It listens on port 8080 of `host`.
    pub fn for_tokens(host: &str) -> Server {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka/cluster/long/company/Tokens.java");
        let child = java().args([source, host]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut server = Server(child.expect("Java"));
        server.0.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("a server that listens");
        server
    }

    /// The realm `EXAMPLE.COM` on `host`. Beside the configuration of the bed are its `krb5.conf`, and a keytab for each
    /// principal with the name of its first part.
    pub fn for_kerberos(bed: &Bed, host: &str, principals: &[&str]) -> Server {
        let file = bed.config().with_file_name("krb5.conf");
        let directory = file.parent().expect("the bed");
        let text = format!(
            "[libdefaults]\ndefault_realm = EXAMPLE.COM\ndns_lookup_kdc = false\n\
             [kdcdefaults]\nkdc_listen = {host}:8088\nkdc_tcp_listen = {host}:8088\n\
             [realms]\nEXAMPLE.COM = {{\nkdc = {host}:8088\ndatabase_name = {0}/principals\nkey_stash_file = {0}/stash\n}}\n",
            directory.display()
        );
        fs::write(&file, text).expect("written");
        run(of_realm(&file, "kdb5_util").args(["create", "-s", "-P", "a test"]));
        for principal in principals {
            let keytab = directory.join(principal.split('/').next().expect("a name")).with_extension("keytab");
            run(of_realm(&file, "kadmin.local").args(["addprinc", "-randkey", principal]));
            run(of_realm(&file, "kadmin.local").args(["ktadd", "-k"]).arg(keytab).arg(principal));
        }
        let server = Server(of_realm(&file, "krb5kdc").arg("-n").spawn().expect("a KDC"));
        bed.until(1, "with a KDC", START, |_| TcpStream::connect((host, 8088)).is_ok());
        server
    }

    /// Its port stays open, but it replies to nothing.
    pub fn hang(&self) {
        signal(self.0.id(), Signal::SIGSTOP);
    }

    pub fn resume(&self) {
        signal(self.0.id(), Signal::SIGCONT);
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

fn of_realm(file: &Path, program: &str) -> Command {
    let mut command = Command::new(program);
    command.env("KRB5_CONFIG", file).env("KRB5_KDC_PROFILE", file);
    command
}
