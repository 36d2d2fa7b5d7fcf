//! JSON documents, as RedisJSON has them in Redis 8: one row per command, and the files they are in.
//!
//! A small [`document`] is stored as its text. A command [`parse`]s that into a [`value`], finds there what its
//! [`path`] [`select`]s, and [`mod@print`]s the result; all of it has a [`cost`]. A large document is stored as branches
//! with short texts below them, and only the texts on the path are parsed. Commands read either form as an [`item`]
//! and change it as a [`slot`].

use super::command::{Command, at_least, exactly};
use super::hints::Group;
use super::introspection::Help;
use super::key_specs;

mod arrays;
mod compact;
mod cost;
mod delete;
mod document;
mod get;
mod inspect;
mod item;
mod parse;
mod path;
mod patterns;
mod print;
mod scalars;
mod scanner;
mod select;
mod set;
mod slot;
mod value;

use arrays::{ArrAppend, ArrInsert, ArrPop, ArrTrim};
use delete::{Clear, Del};
pub(super) use document::TYPE;
use get::{Get, MGet};
use inspect::{ArrIndex, ArrLen, Ask, Memory, ObjKeys, ObjLen, Resp, StrLen, Type};
use scalars::{NumIncrBy, NumMultBy, NumPowBy, StrAppend, Toggle};
use set::{MSet, Merge, Set};

const BY_PATH: &str = "O(log N) per path segment in a document of size N, plus the size of the values that are searched, returned, written or removed";

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Json,
    [
        Command::write::<ArrAppend>("json.arrappend", at_least(4), key_specs::EDIT)
            .denies_oom()
            .docs("1.0.0", BY_PATH, "Appends values to arrays.", "key path json..."),
        Command::read::<ArrIndex>("json.arrindex", at_least(4), key_specs::READ)
            .read_budget()
            .docs(
                "1.0.0",
                BY_PATH,
                "Finds the first position of a value in arrays.",
                "key path json [start:integer [stop:integer]]",
            ),
        Command::write::<ArrInsert>("json.arrinsert", at_least(5), key_specs::EDIT)
            .denies_oom()
            .docs(
                "1.0.0",
                BY_PATH,
                "Inserts values into arrays, before an index.",
                "key path index:integer json...",
            ),
        Command::read::<Ask<ArrLen>>("json.arrlen", at_least(2), key_specs::READ)
            .read_budget()
            .docs("1.0.0", BY_PATH, "Returns the lengths of arrays.", "key [path]"),
        Command::write::<ArrPop>("json.arrpop", at_least(2), key_specs::TAKE).docs(
            "1.0.0",
            BY_PATH,
            "Removes an element from arrays and returns it.",
            "key [path [index:integer]]",
        ),
        Command::write::<ArrTrim>("json.arrtrim", exactly(5), key_specs::EDIT).docs(
            "1.0.0",
            BY_PATH,
            "Keeps a range of the elements of arrays.",
            "key path start:integer stop:integer",
        ),
        Command::write::<Clear>("json.clear", at_least(2), key_specs::EDIT).docs(
            "2.0.0",
            BY_PATH,
            "Empties arrays and objects, and sets numbers to 0.",
            "key [path]",
        ),
        Command::container("json.debug", DEBUG).docs(
            "1.0.0",
            "Depends on subcommand.",
            "Inspects how documents are stored.",
            "",
        ),
        Command::write::<Del>("json.del", at_least(2), key_specs::REMOVE_FROM).docs(
            "1.0.0",
            BY_PATH,
            "Deletes values, or the whole document.",
            "key [path]",
        ),
        Command::write::<Del>("json.forget", at_least(2), key_specs::REMOVE_FROM)
            .event("json.del")
            .docs("1.0.0", BY_PATH, "Deletes values, or the whole document.", "key [path]"),
        Command::read::<Get>("json.get", at_least(2), key_specs::READ).read_budget().docs(
            "1.0.0",
            BY_PATH,
            "Returns values as JSON.",
            "key [INDENT indent] [NEWLINE newline] [SPACE space] [path...]",
        ),
        Command::write::<Merge>("json.merge", exactly(4), key_specs::CHANGE).denies_oom().docs(
            "2.6.0",
            BY_PATH,
            "Applies a merge patch to values.",
            "key path json",
        ),
        Command::read::<MGet>("json.mget", at_least(3), key_specs::READ_BUT_LAST)
            .read_budget()
            .docs("1.0.0", BY_PATH, "Returns values of several documents as JSON.", "key... path"),
        Command::write::<MSet>("json.mset", at_least(4), key_specs::CHANGE_TRIPLES)
            .denies_oom()
            .docs(
                "2.6.0",
                BY_PATH,
                "Sets values of several documents at once.",
                "{key path json}...",
            ),
        Command::write::<NumIncrBy>("json.numincrby", exactly(4), key_specs::EDIT).docs(
            "1.0.0",
            BY_PATH,
            "Adds to numbers.",
            "key path number:double",
        ),
        Command::write::<NumMultBy>("json.nummultby", exactly(4), key_specs::EDIT).docs(
            "1.0.0",
            BY_PATH,
            "Multiplies numbers.",
            "key path number:double",
        ),
        Command::write::<NumPowBy>("json.numpowby", exactly(4), key_specs::EDIT).docs(
            "1.0.0",
            BY_PATH,
            "Raises numbers to a power.",
            "key path number:double",
        ),
        Command::read::<Ask<ObjKeys>>("json.objkeys", at_least(2), key_specs::READ)
            .read_budget()
            .docs("1.0.0", BY_PATH, "Returns the names of the members of objects.", "key [path]"),
        Command::read::<Ask<ObjLen>>("json.objlen", at_least(2), key_specs::READ)
            .read_budget()
            .docs("1.0.0", BY_PATH, "Counts the members of objects.", "key [path]"),
        Command::read::<Ask<Resp>>("json.resp", at_least(2), key_specs::READ).read_budget().docs(
            "1.0.0",
            BY_PATH,
            "Returns values as nested replies.",
            "key [path]",
        ),
        Command::write::<Set>("json.set", at_least(4), key_specs::CHANGE).denies_oom().docs(
            "1.0.0",
            BY_PATH,
            "Replaces values, adds a member, or creates a document.",
            "key path json [NX | XX]",
        ),
        Command::write::<StrAppend>("json.strappend", at_least(3), key_specs::EDIT)
            .denies_oom()
            .docs("1.0.0", BY_PATH, "Appends to strings.", "key [path] json"),
        Command::read::<Ask<StrLen>>("json.strlen", at_least(2), key_specs::READ)
            .read_budget()
            .docs("1.0.0", BY_PATH, "Returns the lengths of strings in bytes.", "key [path]"),
        Command::write::<Toggle>("json.toggle", exactly(3), key_specs::EDIT).docs(
            "2.0.0",
            BY_PATH,
            "Negates booleans.",
            "key path",
        ),
        Command::read::<Ask<Type>>("json.type", at_least(2), key_specs::READ).read_budget().docs(
            "1.0.0",
            BY_PATH,
            "Returns the types of values.",
            "key [path]",
        ),
    ],
);

static DEBUG: &[Command] = &Command::family(
    Group::Json,
    [
        Command::local::<Help>("json.debug|help", exactly(2)).any_time().docs(
            "1.0.0",
            "O(1)",
            "Prints this help.",
            "",
        ),
        Command::read::<Ask<Memory>>("json.debug|memory", at_least(3), key_specs::READ_SECOND)
            .read_budget()
            .docs("1.0.0", BY_PATH, "Returns how many bytes values take.", "key [path]"),
    ],
);
