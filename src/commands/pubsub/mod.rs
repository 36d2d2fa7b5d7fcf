//! Channels: what is published to them, and who hears it.
//!
//! None of it is data: it concerns connections, which this module does not know. Nothing is kept for who
//! does not listen.

use resp::ReplyError;

use super::command::{Arity, Command, at_least, exactly};
use super::hints::Group;
use super::introspection::Help;
use super::key_specs;
use super::verbs::{AdminVerb, PubSubVerb, SessionVerb, Subscription, Topic};
use super::{Args, Result};

const N_CHANNELS: &str = "O(N) where N is the number of channels";
const N_PATTERNS: &str = "O(N) where N is the number of patterns";
const N_ACTIVE: &str = "O(N) where N is the number of channels with subscribers";

static SUBCOMMANDS: &[Command] = &Command::family(
    Group::PubSub,
    [
        ask("pubsub|channels", at_least(2), |args| channels(args, Topic::Channel)).docs(
            "2.8.0",
            N_ACTIVE,
            "Lists the channels that have subscribers.",
            "[pattern:pattern]",
        ),
        Command::local::<Help>("pubsub|help", exactly(2)).any_time().docs(
            "6.2.0",
            "O(1)",
            "Prints this help.",
            "",
        ),
        ask("pubsub|numpat", exactly(2), |_| Ok(AdminVerb::PubSub(PubSubVerb::Patterns))).docs(
            "2.8.0",
            "O(1)",
            "Returns how many different patterns are subscribed to.",
            "",
        ),
        ask("pubsub|numsub", at_least(2), |args| subscribers(args, Topic::Channel)).docs(
            "2.8.0",
            N_CHANNELS,
            "Returns how many subscribers channels have.",
            "[channel...]",
        ),
        ask("pubsub|shardchannels", at_least(2), |args| channels(args, Topic::ShardChannel)).docs(
            "7.0.0",
            N_ACTIVE,
            "Lists the shard channels that have subscribers.",
            "[pattern:pattern]",
        ),
        ask("pubsub|shardnumsub", at_least(2), |args| subscribers(args, Topic::ShardChannel)).docs(
            "7.0.0",
            N_CHANNELS,
            "Returns how many subscribers shard channels have.",
            "[shardchannel...]",
        ),
    ],
);

pub(super) static TABLE: &[Command] = &Command::family(
    Group::PubSub,
    [
        listen("psubscribe", at_least(2), |args| subscribe(args, Topic::Pattern)).docs(
            "2.0.0",
            N_PATTERNS,
            "Subscribes to channel patterns.",
            "pattern:pattern...",
        ),
        publish("publish", |args| message(args, false)).docs(
            "2.0.0",
            "O(N+M) where N is the number of subscribers and M of patterns that may match",
            "Publishes a message to a channel's subscribers.",
            "channel message",
        ),
        Command::container("pubsub", SUBCOMMANDS).docs(
            "2.8.0",
            "Depends on subcommand.",
            "Inspects channels and subscriptions.",
            "",
        ),
        listen("punsubscribe", at_least(1), |args| unsubscribe(args, Topic::Pattern)).docs(
            "2.0.0",
            N_PATTERNS,
            "Unsubscribes from channel patterns.",
            "[pattern:pattern...]",
        ),
        publish("spublish", |args| message(args, true)).with_keys(key_specs::SHARD_CHANNEL).docs(
            "7.0.0",
            "O(N) where N is the number of subscribers",
            "Publishes a message to a shard channel's subscribers.",
            "shardchannel message",
        ),
        listen("ssubscribe", at_least(2), |args| subscribe(args, Topic::ShardChannel))
            .with_keys(key_specs::SHARD_CHANNELS)
            .docs("7.0.0", N_CHANNELS, "Subscribes to shard channels.", "shardchannel..."),
        listen("subscribe", at_least(2), |args| subscribe(args, Topic::Channel)).docs(
            "2.0.0",
            N_CHANNELS,
            "Subscribes to channels.",
            "channel...",
        ),
        listen("sunsubscribe", at_least(1), |args| unsubscribe(args, Topic::ShardChannel))
            .with_keys(key_specs::SHARD_CHANNELS)
            .docs("7.0.0", N_CHANNELS, "Unsubscribes from shard channels.", "[shardchannel...]"),
        listen("unsubscribe", at_least(1), |args| unsubscribe(args, Topic::Channel)).docs(
            "2.0.0",
            N_CHANNELS,
            "Unsubscribes from channels.",
            "[channel...]",
        ),
    ],
);

/// A row about what the connection listens to.
const fn listen(
    name: &'static str,
    arity: Arity,
    parse: fn(&mut Args<'_>) -> Result<SessionVerb, ReplyError>,
) -> Command {
    Command::session(name, arity, parse).pub_sub().no_script().any_time().for_subscribers()
}

const fn publish(
    name: &'static str,
    parse: fn(&mut Args<'_>) -> Result<AdminVerb, ReplyError>,
) -> Command {
    Command::admin(name, exactly(3), parse).pub_sub().any_time().fast()
}

/// A row about what all connections listen to.
const fn ask(
    name: &'static str,
    arity: Arity,
    parse: fn(&mut Args<'_>) -> Result<AdminVerb, ReplyError>,
) -> Command {
    Command::admin(name, arity, parse).pub_sub().any_time()
}

fn subscribe(args: &mut Args<'_>, topic: Topic) -> Result<SessionVerb, ReplyError> {
    let names = args.rest().to_vec();
    Ok(SessionVerb::Subscribe(Subscription { topic, names, ends: false }))
}

fn unsubscribe(args: &mut Args<'_>, topic: Topic) -> Result<SessionVerb, ReplyError> {
    let names = args.rest().to_vec();
    Ok(SessionVerb::Subscribe(Subscription { topic, names, ends: true }))
}

/// PUBLISH channel message
fn message(args: &mut Args<'_>, sharded: bool) -> Result<AdminVerb, ReplyError> {
    Ok(AdminVerb::Publish { sharded, channel: args.bytes()?, message: args.bytes()? })
}

/// PUBSUB CHANNELS [pattern]
fn channels(args: &mut Args<'_>, topic: Topic) -> Result<AdminVerb, ReplyError> {
    args.at_most(1)?;
    let pattern = args.rest().first().cloned();
    Ok(AdminVerb::PubSub(PubSubVerb::Channels { topic, pattern }))
}

/// PUBSUB NUMSUB [channel ...]
fn subscribers(args: &mut Args<'_>, topic: Topic) -> Result<AdminVerb, ReplyError> {
    let channels = args.rest().to_vec();
    Ok(AdminVerb::PubSub(PubSubVerb::Subscribers { topic, channels }))
}
