//! Places on Earth, kept in sorted sets: one row per command, and the files they are in.

mod add;
mod cell;
mod place;
mod polygon;
mod query;
mod search;
mod shape;

use add::GeoAdd;
use place::{GeoDist, GeoHash, GeoPos};
use search::{GeoSearch, GeoSearchStore, Radius, RadiusReadOnly};

use super::command::{Command, at_least};
use super::hints::Group;
use super::key_specs;

const SEARCH: &str =
    "O(N+log(M)) where N is the number of members in the cells around the area, and M that of all";

const RADIUS_SUMMARY: &str = "Returns or stores the members within a radius of a position.";
const MEMBER_SUMMARY: &str = "Returns or stores the members within a radius of a member.";

const RADIUS_SYNTAX: &str = "key longitude:double latitude:double radius:double {M | KM | FT | MI} \
    [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count:integer [ANY]] [ASC | DESC]";
const STORING_RADIUS_SYNTAX: &str = "key longitude:double latitude:double radius:double \
    {M | KM | FT | MI} [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count:integer [ANY]] [ASC | DESC] \
    [STORE key:key | STOREDIST key:key]";
const MEMBER_SYNTAX: &str = "key member radius:double {M | KM | FT | MI} \
    [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count:integer [ANY]] [ASC | DESC]";
const STORING_MEMBER_SYNTAX: &str = "key member radius:double {M | KM | FT | MI} \
    [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count:integer [ANY]] [ASC | DESC] \
    [STORE key:key | STOREDIST key:key]";
const SEARCH_SYNTAX: &str = "key \
    {{FROMMEMBER member | FROMLONLAT longitude:double latitude:double} \
    {BYRADIUS radius:double {M | KM | FT | MI} | BYBOX width:double height:double \
    {M | KM | FT | MI}} | BYPOLYGON num-vertices:integer {lon:double lat:double} \
    {lon:double lat:double} {lon:double lat:double}...} \
    [ASC | DESC] [COUNT count:integer [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]";
const STORING_SEARCH_SYNTAX: &str = "destination:key source:key \
    {{FROMMEMBER member | FROMLONLAT longitude:double latitude:double} \
    {BYRADIUS radius:double {M | KM | FT | MI} | BYBOX width:double height:double \
    {M | KM | FT | MI}} | BYPOLYGON num-vertices:integer {lon:double lat:double} \
    {lon:double lat:double} {lon:double lat:double}...} \
    [ASC | DESC] [COUNT count:integer [ANY]] [STOREDIST]";

pub(super) static TABLE: &[Command] = &Command::family(
    Group::Geo,
    [
        Command::write::<GeoAdd>("geoadd", at_least(5), key_specs::CHANGE)
            .denies_oom()
            .event("zadd")
            .docs(
                "3.2.0",
                "O(log(N)) for each member, where N is the number of members",
                "Adds members or updates their coordinates.",
                "key [NX | XX] [CH] {longitude:double latitude:double member}...",
            ),
        Command::read::<GeoDist>("geodist", at_least(4), key_specs::READ).docs(
            "3.2.0",
            "O(1)",
            "Returns the distance between two members.",
            "key member1 member2 [M | KM | FT | MI]",
        ),
        Command::read::<GeoHash>("geohash", at_least(2), key_specs::READ).docs(
            "3.2.0",
            "O(N) where N is the number of members asked for",
            "Returns the positions of members as geohashes.",
            "key [member...]",
        ),
        Command::read::<GeoPos>("geopos", at_least(2), key_specs::READ).docs(
            "3.2.0",
            "O(N) where N is the number of members asked for",
            "Returns longitude and latitude of members.",
            "key [member...]",
        ),
        Command::write::<Radius<false>>("georadius", at_least(6), key_specs::GEORADIUS)
            .denies_oom()
            .deprecated("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` argument")
            .event("georadiusstore")
            .docs("3.2.0", SEARCH, RADIUS_SUMMARY, STORING_RADIUS_SYNTAX),
        Command::read::<RadiusReadOnly<false>>("georadius_ro", at_least(6), key_specs::READ)
            .deprecated("6.2.0", "`GEOSEARCH` with the `BYRADIUS` argument")
            .docs(
                "3.2.10",
                SEARCH,
                "Returns the members within a radius of a position.",
                RADIUS_SYNTAX,
            ),
        Command::write::<Radius<true>>(
            "georadiusbymember",
            at_least(5),
            key_specs::GEORADIUS_BY_MEMBER,
        )
        .denies_oom()
        .deprecated(
            "6.2.0",
            "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` and `FROMMEMBER` arguments",
        )
        .event("georadiusstore")
        .docs("3.2.0", SEARCH, MEMBER_SUMMARY, STORING_MEMBER_SYNTAX),
        Command::read::<RadiusReadOnly<true>>("georadiusbymember_ro", at_least(5), key_specs::READ)
            .deprecated("6.2.0", "`GEOSEARCH` with the `BYRADIUS` and `FROMMEMBER` arguments")
            .docs(
                "3.2.10",
                SEARCH,
                "Returns the members within a radius of a member.",
                MEMBER_SYNTAX,
            ),
        Command::read::<GeoSearch>("geosearch", at_least(7), key_specs::READ).docs(
            "6.2.0",
            SEARCH,
            "Returns the members within a circle, a box or a polygon.",
            SEARCH_SYNTAX,
        ),
        Command::write::<GeoSearchStore>("geosearchstore", at_least(8), key_specs::STORE)
            .denies_oom()
            .docs(
                "6.2.0",
                SEARCH,
                "Stores the members within a circle, a box or a polygon.",
                STORING_SEARCH_SYNTAX,
            ),
    ],
);
