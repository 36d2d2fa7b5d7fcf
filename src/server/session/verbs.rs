//! What a session does about itself.

use bytes::Bytes;
use resp::{Protocol, Reply, ReplyError};

use super::{Gatekeeper, Numbering, Plan, Session};
use talus_base::config::Consistency;
use talus_base::config::value::Value;
use talus_commands::REDIS_VERSION;
use talus_commands::verbs::{ReplyMode, SessionVerb};

impl Session {
    /// Carries out a request that concerns the connection alone.
    ///
    /// # Errors
    /// What the client is told when it may not.
    pub fn carry_out(
        &mut self,
        verb: SessionVerb,
        gate: &dyn Gatekeeper,
    ) -> Result<Plan, ReplyError> {
        use SessionVerb as Verb;
        match verb {
            Verb::Multi => return self.begin(),
            Verb::Exec => return self.exec(),
            Verb::Discard => return self.discard(),
            Verb::Watch { keys } => return self.plan_watch(keys),
            Verb::Unwatch => self.watches.clear(),
            Verb::Select(db) => self.db = db,
            Verb::Hello { version, auth, name } => return self.hello(version, auth, name, gate),
            Verb::Auth { user, password } => self.auth(user, &password, gate)?,
            Verb::Quit => return Ok(Plan::Close(Reply::OK)),
            Verb::Reset => return Ok(self.reset(gate)),
            Verb::Subscribe(subscription) => return Ok(Plan::Subscribe(subscription)),
            Verb::ClientSetName(name) => self.client.set_name(&name)?,
            Verb::ClientGetName => return Ok(reply(self.client.name_reply())),
            Verb::ClientId => return Ok(reply(Reply::Integer(self.client.id() as i64))),
            Verb::ClientInfo => return Ok(reply(self.client.info_reply())),
            Verb::ClientReply(mode) => return Ok(self.set_reply_mode(mode)),
            Verb::ClientSetInfo { fact, value } => self.client.set_info(fact, &value)?,
            Verb::ClientNoEvict(_) | Verb::ClientCapa(false) => {}
            Verb::ClientCapa(true) => self.client.declare_redirect(),
            Verb::ClientNoTouch(no_touch) => self.client.set_no_touch(no_touch),
            Verb::ClientRouting(is_forwarded) => self.set_routing(is_forwarded, gate),
            Verb::ClientConsistency(None) => {
                return Ok(reply(Reply::bulk(self.consistency.text())));
            }
            Verb::ClientConsistency(Some(words)) => {
                let refusal = |why| ReplyError::Raw(format!("ERR {why}"));
                self.consistency = words.parse().map_err(refusal)?;
            }
            Verb::OpenSession => return Ok(self.numbering.open()),
            Verb::ClientSession(id) => self.numbering = Numbering::of(id),
            Verb::ClientSequence(number) => self.numbering.announce(number)?,
            Verb::ReadOnly => {
                (self.reads_at_replicas, self.consistency) = (true, Consistency::Session)
            }
            Verb::ReadWrite => {
                (self.reads_at_replicas, self.consistency) = (false, gate.consistency())
            }
            // No slot is ever on its way to another shard.
            Verb::Asking => {}
        }
        Ok(Plan::Reply(Reply::OK))
    }

    fn set_routing(&mut self, is_forwarded: bool, gate: &dyn Gatekeeper) {
        self.client.set_forwarded(is_forwarded);
        self.door = gate.door(&self.client);
    }

    /// Updates what `INFO` and `CLIENT LIST` report about watched keys.
    pub(crate) fn publish_watches(&self) {
        self.client.watched.update(&self.watches);
    }

    fn plan_watch(&mut self, keys: Vec<Bytes>) -> Result<Plan, ReplyError> {
        if self.transaction.is_some() {
            return Err(ReplyError::WatchInsideMulti);
        }
        Ok(Plan::Watch(keys))
    }

    fn set_reply_mode(&mut self, mode: ReplyMode) -> Plan {
        match mode {
            ReplyMode::On => self.send_replies(),
            ReplyMode::Off => self.is_silent = true,
            // The one to this request, and the next one.
            ReplyMode::Skip => self.skips_left = 2,
        }
        Plan::Reply(Reply::OK)
    }

    fn send_replies(&mut self) {
        (self.is_silent, self.skips_left) = (false, 0);
    }

    fn reset(&mut self, gate: &dyn Gatekeeper) -> Plan {
        self.transaction = None;
        self.watches.clear();
        self.db = 0;
        self.reads_at_replicas = false;
        self.set_routing(false, gate);
        (self.consistency, self.numbering) = (gate.consistency(), Numbering::default());
        self.client.position.forget();
        self.client.position.set_shown(false, false);
        let spoken = std::mem::replace(&mut self.protocol, Protocol::Resp2);
        self.send_replies();
        self.log_out(gate);
        self.client.forget_name();
        self.client.set_no_touch(false);
        self.client.set_protocol(self.protocol);
        Plan::Reset(spoken)
    }

    fn hello(
        &mut self,
        version: Option<u8>,
        auth: Option<(Bytes, Bytes)>,
        name: Option<Bytes>,
        gate: &dyn Gatekeeper,
    ) -> Result<Plan, ReplyError> {
        if let Some((user, password)) = auth {
            self.auth(Some(user), &password, gate)?;
        }
        if self.needs_password(gate) {
            return Err(ReplyError::HelloNoAuth);
        }
        if let Some(name) = name {
            self.client.set_name(&name)?;
        }
        match version {
            Some(3) => self.protocol = Protocol::Resp3,
            Some(_) => self.protocol = Protocol::Resp2,
            None => {}
        }
        self.client.set_protocol(self.protocol);
        Ok(reply(self.greeting(gate.role())))
    }

    fn greeting(&self, role: &'static str) -> Reply {
        let version = if self.protocol == Protocol::Resp3 { 3 } else { 2 };
        let facts = [
            ("server", Reply::bulk("redis")),
            ("version", Reply::bulk(REDIS_VERSION)),
            ("proto", Reply::Integer(version)),
            ("id", Reply::Integer(self.client.id() as i64)),
            ("mode", Reply::bulk(self.door.mode())),
            ("role", Reply::bulk(role)),
            ("modules", talus_commands::Module::list()),
        ];
        Reply::named(facts)
    }
}

fn reply(reply: Reply) -> Plan {
    Plan::Reply(reply)
}
