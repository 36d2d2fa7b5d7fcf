//! Exports and the change feed for those who ask over HTTP.

use std::sync::Arc;

use bytes::Bytes;
use resp::ReplyError;

use talus_admin::backend::Reader;
use talus_admin::{Code, Refusal};
use talus_commands::effects::{Page, Watch};
use talus_commands::export::Format;
use talus_server::clients::Client;
use talus_server::{Export, FeedError, Server};

pub(crate) async fn export(
    server: &Arc<Server>,
    reader: Reader,
    format: Format,
) -> Result<Export, Refusal> {
    client_of(server, &reader, &["SYNC"]).await?;
    talus_server::export(server, format).await.map_err(refusal)
}

pub(crate) async fn changes(
    server: &Server,
    reader: Reader,
    watch: Watch,
) -> Result<Page, Refusal> {
    let client = client_of(server, &reader, &["TALUS", "CHANGES"]).await?;
    talus_server::poll_changes(server, client.as_ref(), watch).await.map_err(|error| match error {
        FeedError::NotKept(why) => Refusal::new(Code::NotKept, why)
            .help("export the data, then request the changes after the export's cursor"),
        FeedError::Refused(error) => refusal(error),
    })
}

/// As whom somebody is who may make a request of Redis's; none has all rights.
async fn client_of(
    server: &Server,
    reader: &Reader,
    request: &[&'static str],
) -> Result<Option<Client>, Refusal> {
    let request: Vec<Bytes> = request.iter().copied().map(Bytes::from).collect();
    let client = match reader {
        Reader::Operator => return Ok(None),
        Reader::User(login) => {
            server.log_in(login.address, Some([&login.user, &login.password]), &request).await
        }
        Reader::Local(address) => server.log_in(*address, None, &request).await,
    };
    client.map(Some).map_err(refusal)
}

fn refusal(error: ReplyError) -> Refusal {
    match error {
        ReplyError::WrongPass | ReplyError::NoAuth => {
            Refusal::new(Code::Unauthorized, "missing or invalid user name or password")
        }
        ReplyError::NoPerm(_) | ReplyError::Busy(_) => {
            Refusal::new(Code::Forbidden, error.to_string())
        }
        ReplyError::Raw(text) if text.starts_with("ERR") => Refusal::new(Code::BadRequest, text),
        _ => Refusal::new(Code::NoLeader, error.to_string()).help("retry, or use another node"),
    }
}
