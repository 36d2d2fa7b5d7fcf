//! Backups to an object store that throttles, fails and drops connections.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use needs::needs;
use parking_lot::Mutex;

use super::backup::{Backups, await_archive, fill, serve_s3, warns};
use crate::processes::until;

#[derive(Clone, Copy)]
enum Fault {
    Status(u16),
    Disconnect,
}

/// Decides the fault for a request line such as `PUT /bucket/name HTTP/1.1`.
type Rule = Box<dyn FnMut(&str) -> Option<Fault> + Send>;

/// An HTTP proxy in front of the object store.
#[derive(Clone)]
struct Proxy(Arc<Mutex<Rule>>);

impl Proxy {
    fn before(backups: &mut Backups) -> Self {
        let proxy = Self(Arc::new(Mutex::new(Box::new(|_| None))));
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (_, endpoint) = backups.env.iter_mut().find(|it| it.0 == "AWS_ENDPOINT").unwrap();
        let store = endpoint.replace("http://", "");
        *endpoint = format!("http://{}", listener.local_addr().unwrap());
        let shared = proxy.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (proxy, store) = (shared.clone(), store.clone());
                std::thread::spawn(move || proxy.serve(&client, &store));
            }
        });
        proxy
    }

    fn set(&self, rule: impl FnMut(&str) -> Option<Fault> + Send + 'static) {
        *self.0.lock() = Box::new(rule);
    }

    fn serve(&self, mut client: &TcpStream, store: &str) -> io::Result<()> {
        let mut reader = BufReader::new(client);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
        let length = head.iter().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        reader.read_exact(&mut body)?;
        let fault = head.first().map_or(Some(Fault::Disconnect), |line| self.0.lock()(line));
        match fault {
            Some(Fault::Disconnect) => Ok(()),
            Some(Fault::Status(code)) => {
                write!(
                    client,
                    "HTTP/1.1 {code} No\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
                )
            }
            None => {
                let mut store = TcpStream::connect(store)?;
                write!(store, "{}\r\nconnection: close\r\n\r\n", head.join("\r\n"))?;
                store.write_all(&body)?;
                io::copy(&mut store, &mut client).map(drop)
            }
        }
    }
}

#[needs(rclone)]
#[test]
fn a_backup_survives_throttling_and_short_outages() {
    use Fault::{Disconnect, Status};
    const FAULTS: [Fault; 6] =
        [Status(503), Status(429), Disconnect, Status(500), Status(429), Status(503)];
    let mut backups = Backups::new();
    let _server = serve_s3(&mut backups);
    let proxy = Proxy::before(&mut backups);
    let node = backups.start_node(&[]);
    fill(&node, "key", 5);
    let attempts = Arc::new(Mutex::new(HashMap::<String, usize>::new()));
    let counted = Arc::clone(&attempts);
    proxy.set(move |line| {
        let mut attempts = line.contains(".CURRENT.").then(|| counted.lock())?;
        let count = attempts.entry(line.into()).or_default();
        *count += 1;
        FAULTS.get(*count - 1).copied()
    });
    backups.create(&node);
    // The upload, and the download that verifies it.
    assert_eq!(Vec::from_iter(attempts.lock().values().copied()), [FAULTS.len() + 1; 2]);
    assert_eq!(backups.found("restored", &[]).nodes[0].say("DBSIZE"), "5");
}

#[needs(rclone)]
#[test]
fn the_archive_advances_while_its_end_marker_cannot_be_overwritten() {
    let mut backups = Backups::new();
    let _server = serve_s3(&mut backups);
    let proxy = Proxy::before(&mut backups);
    let node = backups.start_node(&[]);
    backups.create(&node);

    // An outage leaves a backlog of several segments.
    proxy.set(|_| Some(Fault::Status(503)));
    fill(&node, "key", 130);
    until("the warning", || warns(&node, "503"));
    let writes = Arc::new(Mutex::new(String::new()));
    let seen = Arc::clone(&writes);
    proxy.set(move |line| {
        let is_marker = line.strip_prefix("PUT ")?.contains("/archived ");
        seen.lock().push(if is_marker { 'm' } else { 's' });
        is_marker.then_some(Fault::Status(429))
    });
    await_archive(&node);
    assert!(writes.lock().contains("ss"), "a marker follows every segment");
    until("the warning", || warns(&node, "429 Too"));
    node.say("SET later 1");
    assert_eq!(backups.found("from-log", &[]).nodes[0].say("EXISTS key129"), "1");
    backups.create(&node);

    proxy.set(|_| None);
    until("the marker", || !warns(&node, "429 Too"));
}
