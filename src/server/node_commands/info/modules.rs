//! `# Modules`: those of Redis whose commands are built in.

use super::{Facts, Field, field};
use talus_commands::Module;

pub(super) fn fields(_: &Facts<'_>) -> Vec<Field> {
    let rest = "api=1,filters=0,usedby=[],using=[],options=[]";
    let line =
        |Module { name, version }| field("module", format!("name={name},ver={version},{rest}"));
    Module::ALL.map(line).into()
}
