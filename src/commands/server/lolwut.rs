//! LOLWUT (<https://redis.io/docs/latest/commands/lolwut/>): a picture, and the version.

use resp::{Reply, ReplyError};

use crate::command::{Local, Parse};
use crate::{Args, REDIS_VERSION};

/// Lines of the picture.
const HEIGHT: usize = 16;

/// LOLWUT [VERSION version]
pub(super) struct Lolwut;

impl Parse for Lolwut {
    fn parse(args: &mut Args<'_>) -> Result<Self, ReplyError> {
        if args.keyword_with_value("VERSION") {
            args.integer()?;
        }
        // What follows are parameters of Redis's pictures.
        args.rest();
        Ok(Self)
    }
}

impl Local for Lolwut {
    /// A talus is a slope of fallen stones. This one has a stone for each odd number of Pascal's triangle.
    fn answer(&self) -> Result<Reply, ReplyError> {
        let line = |row| (0..=row).map(move |at| if row & at == at { " o" } else { "  " });
        let slope: String = (0..HEIGHT).flat_map(|row| line(row).chain(["\n"])).collect();
        let version = env!("CARGO_PKG_VERSION");
        Ok(Reply::text(format!("{slope}Talus {version}, Redis ver. {REDIS_VERSION}\n")))
    }
}
