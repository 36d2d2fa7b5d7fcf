//! The cluster of a node that runs, as that node sees it.

use super::Finding;
use crate::admin::backend::{ClusterView, Health, MemberView, State};
use crate::admin::backup::BackupView;
use crate::cli::client::Client;
use crate::cli::{Failure, access, table};
use crate::config::Config;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;
use ureq::http::Method;

pub fn examine(config: &Config) -> Vec<Finding> {
    let Some(address) = config.http_address() else {
        let mend = Some("talus serve --http auto".into());
        return vec![Finding::warning("cluster", "the node runs, without HTTP to ask it by", mend)];
    };
    match client(config, address).and_then(|it| it.ask(Method::GET, "/v1/cluster", None)) {
        Ok(view) => judge(&view).into_iter().chain(backups(config, address)).collect(),
        Err(failure) => Finding::of("cluster", failure),
    }
}

/// What fails or is overdue is among the warnings of the cluster.
fn backups(config: &Config, address: SocketAddr) -> Option<Finding> {
    let client = client(config, address).ok().filter(|_| !config.backup.location.is_empty())?;
    let view: BackupView = client.ask(Method::GET, "/v1/backup", None).ok()?;
    let finding = Finding::ok("backups", format!("{}; {}", view.schedule(), view.verified()));
    let mend = "talus backup create, or talus backup schedule --every 1day";
    Some(finding.warn_if(view.verified_ms.is_none(), "nothing is known to restore", mend))
}

fn client(config: &Config, address: SocketAddr) -> Result<Client, Failure> {
    let url = match config.tls.http {
        false => address.to_string(),
        // No certificate names all addresses.
        true if address.ip().is_unspecified() => format!("https://localhost:{}", address.port()),
        true => format!("https://{address}"),
    };
    let token = Some(config.admin.token.clone()).filter(|token| !token.is_empty());
    let mut client = Client::new(&[url], token, Duration::from_secs(10));
    if config.tls.http && !config.tls.ca_cert_file.is_empty() {
        access::trust(&mut client, config.tls.ca_cert_file.as_ref())?;
    }
    Ok(client)
}

fn judge(view: &ClusterView) -> Vec<Finding> {
    let mut findings = vec![quorum(view), versions(view)];
    let others = [
        ("members", "all follow", view.members.iter().filter_map(member).collect()),
        ("network", "those that answer reach each other", unreached(view)),
        ("machines", "clocks agree, disks have room, no identity is there twice", warnings(view)),
    ];
    for (topic, fine, troubles) in others {
        findings.extend(troubles.is_empty().then(|| Finding::ok(topic, fine)));
        let finding = |(text, mend): Trouble| Finding::warning(topic, text, mend);
        findings.extend(troubles.into_iter().map(finding));
    }
    findings
}

/// What is wrong, and what mends it.
type Trouble = (String, Option<String>);

fn quorum(view: &ClusterView) -> Finding {
    if view.health == Health::NoQuorum {
        let mend = "start the missing voters; if they are lost for good: talus cluster recover";
        return Finding::failure("quorum", table::sentence(view), mend);
    }
    let (finding, voters) = (Finding::ok("quorum", view.quorum.to_string()), view.quorum.voters);
    let why = match voters {
        1 => "one voter survives no failure".into(),
        _ => format!("{voters} voters survive no more failures than {}", voters - 1),
    };
    let any = view.members.iter().find(|member| member.id == view.node);
    let mend = format!("on another machine: talus serve --join {}", any.map_or("", |it| &it.resp));
    finding.warn_if(voters == 1 || voters.is_multiple_of(2), &why, mend)
}

fn versions(view: &ClusterView) -> Finding {
    let named =
        |it: &MemberView| Some(format!("{} (feature level {})", it.version.as_ref()?, it.level?));
    let versions = Vec::from_iter(view.members.iter().filter_map(named).collect::<BTreeSet<_>>());
    let mend =
        "talus cluster drain MEMBER, and start it as the newest version, one after the other";
    let finding = Finding::ok("versions", versions.join(", "));
    finding.warn_if(versions.len() > 1, "what the newer one brings cannot be used", mend)
}

fn member(member: &MemberView) -> Option<Trouble> {
    let MemberView { id, resp, state, .. } = member;
    let mend = match state {
        State::Healthy => return None,
        State::CatchingUp => "wait: talus cluster status --watch".into(),
        State::Drained => format!("talus cluster undrain {id}"),
        State::Unreachable => {
            format!("start it; if it is gone for good: talus cluster remove {id}")
        }
        State::Refused => format!("talus cluster remove {id}, and let it join again"),
        State::Diverged => format!("talus cluster rebuild {id}"),
    };
    Some((format!("node {id} at {resp} is {}", table::state_word(*state)), Some(mend)))
}

/// Members that run, and that another one does not reach where they say they are.
fn unreached(view: &ClusterView) -> Vec<Trouble> {
    let there = || view.members.iter().filter(|member| member.state.takes_part());
    let pairs = there().flat_map(|from| there().map(move |to| (from, to)));
    let trouble = |(from, to): (&MemberView, &MemberView)| {
        let mend = format!("open that port, or start node {} with --advertise HOST", to.id);
        (format!("node {} does not reach node {} at {}", from.id, to.id, to.rpc), Some(mend))
    };
    pairs.filter(|(from, to)| from.unheard.contains(&to.id)).map(trouble).collect()
}

/// They say themselves what to do.
fn warnings(view: &ClusterView) -> Vec<Trouble> {
    view.warnings.iter().map(|warning| (warning.clone(), None)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::tests::facts;
    use crate::cli::doctor::Grade;

    fn troubles(states: &[State], change: impl FnOnce(&mut [MemberView])) -> Vec<String> {
        let mut facts = facts(states);
        change(&mut facts.members);
        let findings = judge(&facts.into()).into_iter().filter(|it| it.grade > Grade::Ok);
        findings.map(|finding| finding.text).collect()
    }

    #[test]
    fn what_is_wrong_with_a_cluster_is_found() {
        let three = [State::Healthy; 3];
        assert!(troubles(&three, |_| ()).is_empty());
        assert!(
            troubles(&three[..2], |_| ())[0].ends_with("2 voters survive no more failures than 1")
        );
        assert!(troubles(&three, |all| all[1].level = Some(2))[0].contains("(feature level 2)"));
        let one_way = troubles(&three, |all| all[1].unheard = vec![3]);
        assert_eq!(one_way, ["node 2 does not reach node 3 at 10.0.0.3:16379"]);
        let away = troubles(&[State::Healthy, State::Healthy, State::Unreachable], |all| {
            all[1].unheard = vec![3]
        });
        assert_eq!(away, ["node 3 at 10.0.0.3:6379 is unreachable"]);
    }
}
