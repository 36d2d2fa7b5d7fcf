//! `talus tls init`: a private CA, and what each node and its clients need.

use super::say;
use clap::{Args, Subcommand, value_parser};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use talus_admin::failure::Failure;
use talus_base::config::address::host_and_port;
use talus_base::tls::{Authority, Holder, Issued};

#[derive(Subcommand)]
pub enum Tls {
    /// Generate a private CA, a client certificate, and a certificate and configuration file for each host.
    /// Existing files are kept: run it again to add a host, or after deleting an expiring .crt file to renew it
    Init(Init),
}

#[derive(Args)]
pub struct Init {
    /// Host names or IP addresses that clients use to reach the nodes
    #[arg(value_name = "NAME", required = true, value_parser = host)]
    hosts: Vec<String>,
    /// Output directory; the generated configuration refers to the files by this path
    #[arg(long, value_name = "DIR", default_value = "tls")]
    dir: PathBuf,
    /// Validity of host and client certificates, in days
    #[arg(long, value_name = "COUNT", default_value_t = 730, value_parser = value_parser!(u32).range(..=7300))]
    days: u32,
}

/// The names of the files that are not those of a host.
const AUTHORITY: &str = "ca";
const CLIENT: &str = "client";

const PUBLIC: u32 = 0o644;
const PRIVATE: u32 = 0o600;

fn host(text: &str) -> Result<String, &'static str> {
    match host_and_port(text, 0) {
        Some((host, _)) if [AUTHORITY, CLIENT].contains(&host.as_str()) => {
            Err("the names `ca` and `client` are reserved")
        }
        Some((host, 0)) => Ok(host),
        _ => Err("expected a host name or IP address without a port"),
    }
}

impl Tls {
    pub fn run(self) -> Result<(), Failure> {
        let Tls::Init(init) = self;
        init.run()
    }
}

impl Init {
    fn run(&self) -> Result<(), Failure> {
        fs::create_dir_all(&self.dir).map_err(failure(&self.dir))?;
        let authority = self.authority()?;
        self.provide(CLIENT, || authority.issue(&Holder::Client, self.days))?;
        for host in &self.hosts {
            self.provide(host, || authority.issue(&Holder::Node(host), self.days))?;
            let settings = self.path(host, "toml");
            if !settings.exists() {
                write(&settings, &self.settings(host), PUBLIC)?;
            }
        }
        let dir = self.dir.display();
        say(format!(
            "each host needs ca.crt and its own .crt, .key and .toml; do not copy ca.key to any host\n\
             serve: talus serve --config {dir}/NAME.toml --port 0 --tls-port 6379\n\
             try:   redis-cli --tls --cacert {dir}/ca.crt --cert {dir}/client.crt --key {dir}/client.key\n"
        ));
        Ok(())
    }

    fn authority(&self) -> Result<Authority, Failure> {
        let (key, certificate) = (self.path(AUTHORITY, "key"), self.path(AUTHORITY, "crt"));
        if key.exists() != certificate.exists() {
            return Err(Failure::new(format!(
                "{}: the CA's key or certificate is missing",
                self.dir.display()
            ))
            .help("put both ca.key and ca.crt in this directory, or choose another --dir"));
        }
        self.provide(AUTHORITY, Authority::generate)?;
        Authority::open(&fs::read_to_string(&key).map_err(failure(&key))?).map_err(failure(&key))
    }

    /// Writes a key and its certificate, unless the certificate is there.
    fn provide(
        &self,
        name: &str,
        make: impl FnOnce() -> Result<Issued, rcgen::Error>,
    ) -> Result<(), Failure> {
        let path = self.path(name, "crt");
        if path.exists() {
            say(format!("kept  {}\n", path.display()));
            return Ok(());
        }
        let issued = make().map_err(failure(&path))?;
        write(&self.path(name, "key"), &issued.key, PRIVATE)?;
        write(&path, &issued.certificate, PUBLIC)
    }

    fn settings(&self, host: &str) -> String {
        let quoted =
            |name, kind| toml_edit::Value::from(self.path(name, kind).display().to_string());
        format!(
            "[tls]\ncert_file = {}\nkey_file = {}\nca_cert_file = {}\n\
             cluster = true\nreplication = true\nhttp = true\n",
            quoted(host, "crt"),
            quoted(host, "key"),
            quoted(AUTHORITY, "crt"),
        )
    }

    fn path(&self, name: &str, kind: &str) -> PathBuf {
        self.dir.join(format!("{name}.{kind}"))
    }
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let file = File::options().write(true).create(true).truncate(true).mode(mode).open(path);
    let written =
        file.and_then(|mut it| it.write_all(text.as_bytes()).and_then(|()| it.sync_all()));
    written.map_err(failure(path))?;
    say(format!("wrote {}\n", path.display()));
    Ok(())
}

fn failure<E: std::fmt::Display>(path: &Path) -> impl FnOnce(E) -> Failure {
    move |error| Failure::new(format!("{}: {error}", path.display()))
}
