//! Parses the values of the configuration file: ports, durations, sizes, hosts, paths and time windows. Every error
//! message contains an example of a valid value. The serde attributes in `valid` name these parsers.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use serde::de::{Deserialize, Deserializer, Error, IntoDeserializer};
use toml::Value;

use crate::model::{GIB, MIB, Role, Span, parse_size, systemd_span, with_brackets, without_brackets};

use super::controller_listeners::ControllerListener;
use super::endpoints::Ensemble;
use super::valid::{Heap, JvmOption, Property, ReserveSize, WriteBack};

/// The smallest heap that is accepted, in bytes: with less, neither service completes its start.
const SMALLEST_HEAP: u64 = 32 * MIB;
/// The largest heap that is accepted, in bytes: more is a typing error.
const LARGEST_HEAP: u64 = 1024 * GIB;
/// In milliseconds.
pub(super) const MINUTE: u64 = 60_000;
/// In milliseconds.
pub(super) const HOUR: u64 = 60 * MINUTE;

/// Parses a value with `parse`. The error message contains the value that was found, and an example of what was
/// `expected`.
fn read<'de, D: Deserializer<'de>, T>(
    from: D,
    expected: &str,
    parse: impl FnOnce(&Value) -> Option<T>,
) -> Result<T, D::Error> {
    let value = Value::deserialize(from)?;
    parse(&value).ok_or_else(|| {
        let found = match &value {
            Value::String(text) => quoted(text),
            Value::Integer(number) => number.to_string(),
            Value::Array(_) => "this list".to_owned(),
            other => format!("a value of type {}", other.type_str()),
        };
        D::Error::custom(format!("found {found}, expected {expected}"))
    })
}

/// The beginning of a text, in quotes.
fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(60).collect::<String>())
}

fn text<'de, D: Deserializer<'de>>(
    from: D,
    expected: &str,
    is_valid: impl Fn(&str) -> bool,
) -> Result<String, D::Error> {
    read(from, expected, |value| value.as_str().filter(|text| is_valid(text)).map(str::to_owned))
}

/// Parses a list of at least one text. The error message names the first invalid text.
fn texts<'de, D: Deserializer<'de>>(
    from: D,
    expected: &str,
    is_valid: impl Fn(&str) -> bool,
) -> Result<Vec<String>, D::Error> {
    let texts = read(from, expected, |value| strings(value).filter(|texts| !texts.is_empty()))?;
    match texts.iter().find(|text| !is_valid(text)) {
        Some(text) => Err(D::Error::custom(format!("found {}, expected {expected}", quoted(text)))),
        None => Ok(texts),
    }
}

fn strings(list: &Value) -> Option<Vec<String>> {
    list.as_array()?.iter().map(|item| item.as_str().map(str::to_owned)).collect()
}

/// Parses one of the words of an enum. The enum's own deserializer would accept a table too.
pub(super) fn word<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    T::deserialize(String::deserialize(from)?.into_deserializer())
}

pub(super) fn mirrors<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    texts(from, "a list of URLs without a login, such as [\"https://mirror.example/kafka\"]", is_url)
}

/// Key and value each have a parser, so that an error shows its own line.
pub(super) fn checksums<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    #[derive(PartialEq, Eq, PartialOrd, Ord, serde::Deserialize)]
    struct Release(#[serde(deserialize_with = "version")] String);
    #[derive(serde::Deserialize)]
    struct Sum(#[serde(deserialize_with = "sha512")] String);
    let given = BTreeMap::<Release, Sum>::deserialize(from)?;
    Ok(given.into_iter().map(|(Release(version), Sum(sum))| (version, sum)).collect())
}

fn version<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    text(from, "a version such as \"4.4.1\"", is_version)
}

/// Apache prints a checksum in upper case, and in groups.
fn sha512<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    read(from, "a SHA-512 with 128 hexadecimal digits, as on Kafka's download page", |value| {
        let sum = value.as_str()?.split_whitespace().collect::<String>().to_ascii_lowercase();
        (sum.len() == 128 && sum.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(sum)
    })
}

/// Whether this is the version of a release that `setup` can download.
pub fn is_version(text: &str) -> bool {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    text.split('.').count() == 3 && text.split('.').all(is_number)
}

/// Whether `setup` can download from this URL. It has no login, because it appears in messages and in `ps`.
pub fn is_url(text: &str) -> bool {
    let rest = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://")).unwrap_or_default();
    !rest.is_empty() && rest.chars().all(|c| c.is_ascii_graphic() && !"@?#".contains(c))
}

pub(super) fn label<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    text(from, "a short text such as \"kafka\"", |text| {
        !text.trim().is_empty() && !text.contains(char::is_control) && text.chars().count() <= 200
    })
}

/// Any text, because Kafka formats directories with any id since 3.7, and an id can never be changed. `None` for "".
pub(super) fn cluster_id<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let expected = "\"\" (a cluster with ZooKeeper), or one line of text such as \"MkU3OEVBNTcwNTJENDM2Qg\"";
    let is_valid = |text: &str| !text.trim().is_empty() && !text.contains(char::is_control) && text.len() <= 1_000;
    let id = text(from, expected, |text| text.is_empty() || is_valid(text))?;
    Ok(Some(id).filter(|id| !id.is_empty()))
}

pub(super) fn id<'de, D: Deserializer<'de>>(from: D) -> Result<Option<i32>, D::Error> {
    let id = |value: &Value| i32::try_from(value.as_integer()?).ok().filter(|id| *id >= 0).map(Some);
    read(from, "a whole number from 0, such as 1", id)
}

pub(super) fn connect<'de, D: Deserializer<'de>>(from: D) -> Result<Ensemble, D::Error> {
    let expected = "\"\" (the [[node]]s with the role zookeeper), \"/kafka\" (the same with this chroot), or an external ensemble such as \
                    \"zk1:2181,zk2:2181,zk3:2181/kafka\"";
    read(from, expected, |value| Ensemble::parse(value.as_str()?))
}

/// Accepts "broker" as well as "kafka", because KRaft calls the role of a broker that.
pub(super) fn roles<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Role>, D::Error> {
    let role = |text: &str| match text {
        "broker" => Some(Role::Kafka),
        text => Role::ALL.into_iter().find(|role| role.as_str() == text),
    };
    let expected = "[\"zookeeper\", \"kafka\"], [\"controller\", \"kafka\"], or a list with one of these roles; \"controller\" needs a [cluster] id";
    Ok(texts(from, expected, |text| role(text).is_some())?.iter().filter_map(|text| role(text)).collect())
}

pub(super) fn node_name<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    text(from, "a host name such as \"kafkanode1\", of letters, digits, hyphens and dots", is_host_name).map(Some)
}

pub(super) fn bind<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let bind = |value: &Value| host(value.as_str()?).filter(|host| host != "name").map(Some);
    read(from, "\"0.0.0.0\", \"address\" (the address of the node), or an address such as \"10.0.2.4\"", bind)
}

/// The host that other machines connect to. The special values "name" and "address" are returned unchanged, like host
/// names.
pub(super) fn remote_host<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    // Clients cannot connect to a wildcard address.
    let host = |value: &Value| host(value.as_str()?).filter(|host| host != "0.0.0.0" && host != "[::]").map(Some);
    read(from, "a host name or an IP address without a port, such as \"kafkanode1\" or \"10.0.2.4\"", host)
}

pub(super) fn path<'de, D: Deserializer<'de>>(from: D) -> Result<PathBuf, D::Error> {
    let expected =
        "an absolute path such as \"/data/kafka\"; kafka-node replaces {node} in a path with the name of the node";
    text(from, expected, is_path).map(PathBuf::from)
}

pub(super) fn paths<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<PathBuf>, D::Error> {
    let is_valid = |text: &str| is_path(text) && !text.contains(',');
    let paths = texts(from, "a list of absolute paths such as [\"/data/kafka\"]", is_valid)?;
    Ok(paths.into_iter().map(PathBuf::from).collect())
}

/// Class path entries as Java accepts them: a jar, a directory, or all jars of a directory. A colon is refused, because
/// it would split the entry in two.
pub(super) fn class_path<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<PathBuf>, D::Error> {
    let is_valid = |text: &String| is_path(text) && !text.contains(':');
    read(
        from,
        "a list in which each entry is an absolute path without a colon, such as [\"/opt/agent.jar\", \"/opt/plugins/*\"]",
        |value| {
            let entries = strings(value).filter(|entries| entries.iter().all(is_valid))?;
            Some(entries.into_iter().map(PathBuf::from).collect())
        },
    )
}

/// `None` for "auto".
pub(super) fn auto_path<'de, D: Deserializer<'de>>(from: D) -> Result<Option<PathBuf>, D::Error> {
    read(from, "\"auto\", or an absolute path such as \"/usr/lib/jvm/jre-11\"", |value| match value.as_str()? {
        "auto" => Some(None),
        text => is_path(text).then(|| Some(PathBuf::from(text))),
    })
}

/// `None` for "auto".
pub(super) fn listener<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let is_valid =
        |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c));
    let name = text(from, "\"auto\", or the name of a listener such as \"INTERNAL\"", is_valid)?;
    Ok(Some(name).filter(|name| name != "auto"))
}

const NAME_AND_PROTOCOL: &str = "a name and a security protocol, such as \"CONTROLLER:SASL_SSL\"";

pub(super) fn controller_listener<'de, D: Deserializer<'de>>(from: D) -> Result<ControllerListener, D::Error> {
    read(from, NAME_AND_PROTOCOL, |value| ControllerListener::parse(value.as_str()?))
}

/// `None` for an empty text.
pub(super) fn second_listener<'de, D: Deserializer<'de>>(from: D) -> Result<Option<ControllerListener>, D::Error> {
    read(from, NAME_AND_PROTOCOL, |value| match value.as_str()? {
        "" => Some(None),
        text => ControllerListener::parse(text).map(Some),
    })
}

pub(super) fn port<'de, D: Deserializer<'de>>(from: D) -> Result<u16, D::Error> {
    let port = |value: &Value| u16::try_from(value.as_integer()?).ok().filter(|port| *port > 0);
    read(from, "a port between 1 and 65535, such as 9092", port)
}

pub(super) fn number<'de, const LEAST: u32, const MOST: u32, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
    let number = |value: &Value| u32::try_from(value.as_integer()?).ok().filter(|n| (LEAST..=MOST).contains(n));
    read(from, &format!("a whole number between {LEAST} and {MOST}"), number)
}

/// A heap size in the notation of the JVM; the unit may be upper or lower case.
pub(super) fn heap<'de, D: Deserializer<'de>>(from: D) -> Result<Heap, D::Error> {
    read(
        from,
        "\"auto\", or a whole number with a unit, between \"32m\" and \"1t\", such as \"512m\" or \"2g\"",
        |value| {
            let text = value.as_str()?;
            if text == "auto" {
                return Some(Heap::Auto);
            }
            let bytes = parse_size(text)?;
            (SMALLEST_HEAP..=LARGEST_HEAP).contains(&bytes).then_some(Heap::Bytes(bytes))
        },
    )
}

pub(super) fn reserve<'de, D: Deserializer<'de>>(from: D) -> Result<ReserveSize, D::Error> {
    let expected = "\"auto\", \"off\", or a whole number with a unit, from \"1m\", such as \"512m\" or \"4g\"";
    read(from, expected, |value| match value.as_str()? {
        "auto" => Some(ReserveSize::Auto),
        "off" => Some(ReserveSize::Off),
        text => parse_size(text).filter(|bytes| *bytes >= MIB).map(ReserveSize::Bytes),
    })
}

pub(super) fn write_back<'de, D: Deserializer<'de>>(from: D) -> Result<WriteBack, D::Error> {
    let expected = "\"off\", \"always\", or a duration between 100 ms and 30 s, such as \"1s\"";
    let periods = Duration::from_millis(100)..=Duration::from_secs(30);
    read(from, expected, |value| match value.as_str()? {
        "off" => Some(WriteBack::Off),
        "always" => Some(WriteBack::Always),
        text => with_unit(text).filter(|period| periods.contains(period)).map(WriteBack::Every),
    })
}

/// Without a unit it would be unclear whether seconds or Kafka's milliseconds are meant.
fn with_unit(text: &str) -> Option<Duration> {
    if text.ends_with(char::is_alphabetic) { systemd_span(text) } else { None }
}

/// A duration between `LEAST` and `MOST` milliseconds.
pub(super) fn span<'de, const LEAST: u64, const MOST: u64, D: Deserializer<'de>>(
    from: D,
) -> Result<Duration, D::Error> {
    let (least, most) = (Span(Duration::from_millis(LEAST)), Span(Duration::from_millis(MOST)));
    let parse = |text: &str| with_unit(text).filter(|span| (least.0..=most.0).contains(span));
    let examples = ["500ms", "2s", "5m", "1h"].into_iter().filter(|text| parse(text).is_some());
    let examples = examples.take(2).collect::<Vec<_>>().join("\" or \"");
    read(from, &format!("a duration between {least:.1} and {most:.1}, such as \"{examples}\""), |value| {
        parse(value.as_str()?)
    })
}

/// The options are validated after all files are merged, because a later list replaces an earlier one.
pub(super) fn options<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<JvmOption>, D::Error> {
    let example = "a list of JVM options, one argument each, such as [\"-XX:+AlwaysPreTouch\"]";
    let option = |item: &Value| {
        let template = item.as_table().filter(|table| table.len() == 1).and_then(|table| table.get("template"));
        template.unwrap_or(item).as_str().map(str::to_owned)
    };
    let options: Vec<String> = read(from, example, |list| list.as_array()?.iter().map(option).collect())?;
    let options = options.into_iter();
    Ok(options.map(|text| JvmOption { text, place: String::new() }).collect())
}

/// Reads the properties that `file` already turned into texts.
pub(super) fn properties<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Property>, D::Error> {
    read(from, "a table of properties such as \"num.partitions\" = 3", |value| {
        let property = |(key, value): (&String, &Value)| {
            Some(Property { key: key.clone(), value: value.as_str()?.to_owned(), place: String::new() })
        };
        value.as_table()?.iter().map(property).collect()
    })
}

pub(super) fn window<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    text(from, "\"any\", \"02:00-05:00\" or \"Sat,Sun 02:00-05:00\"", |text| window_times(text).is_ok())
}

/// Empty, a port on the loopback address, `host:port`, or `unix:/path`.
pub(super) fn listen<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let expected = "\"\", \"9645\", \"127.0.0.1:9645\" or \"unix:/run/kafka-node/http.sock\"";
    let text = text(from, expected, |text| match (text.strip_prefix("unix:"), text.rsplit_once(':')) {
        // The path of a Unix socket (`sun_path`) has at most 107 bytes.
        (Some(socket), _) => is_path(socket) && socket.len() < 108,
        (None, Some((at, _))) => (at == "{address}" || host(at).is_some()) && tcp_port(text) > Some(0),
        (None, None) => text.is_empty() || tcp_port(&format!(":{text}")) > Some(0),
    })?;
    Ok(if text.is_empty() || text.contains(':') { text } else { format!("127.0.0.1:{text}") })
}

/// The port of `host:port`.
pub(super) fn tcp_port(listen: &str) -> Option<u16> {
    let (_, port) = listen.rsplit_once(':').filter(|_| !listen.starts_with("unix:"))?;
    port.parse().ok().filter(|_| port.chars().all(|c| c.is_ascii_digit()))
}

/// A host name or an IP address without a port. An IPv6 address is returned in brackets, as `host:port` needs it.
pub(super) fn host(text: &str) -> Option<String> {
    if let Ok(address) = without_brackets(text).parse::<Ipv6Addr>() {
        return Some(with_brackets(&address.to_string()));
    }
    let numbers = text.chars().all(|c| c.is_ascii_digit() || c == '.');
    (is_host_name(text) && (!numbers || text.parse::<Ipv4Addr>().is_ok())).then(|| text.to_owned())
}

/// By the rules of RFC 952 and 1123.
pub(super) fn is_host_name(text: &str) -> bool {
    let label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    text.len() <= 253 && text.split('.').all(label)
}

/// An absolute path other than the root directory. It may contain `{node}`.
fn is_path(text: &str) -> bool {
    let bare = text.replace("{node}", "n");
    bare.starts_with('/')
        && bare.trim() == bare
        && !bare.contains(|c: char| c.is_control() || c == '{' || c == '}')
        && !bare.split('/').any(|part| part == "..")
        && !bare.chars().all(|c| c == '/' || c == '.')
        // PATH_MAX (4096), minus room for the names of the files below the path.
        && text.len() <= 3_000
}

const DAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];

/// A weekly time window: the days on which it begins, its first minute of the day, and the minute after its last. If
/// `to` is less than `from`, the window ends after midnight.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WindowTimes {
    days: Vec<&'static str>,
    /// Minute of the day.
    pub from: u32,
    /// Minute of the day.
    pub to: u32,
}

impl WindowTimes {
    /// Whether the window begins on this day; 0 is Monday.
    pub fn has_day(&self, day: u32) -> bool {
        usize::try_from(day).ok().and_then(|day| DAYS.get(day)).is_some_and(|day| self.days.contains(day))
    }
}

/// Parses `any`, which is `None`, or `[Day,Day ]HH:MM-HH:MM`. A window may extend past midnight. The error is the end
/// of a sentence that begins with the value.
pub fn window_times(text: &str) -> Result<Option<WindowTimes>, &'static str> {
    if text == "any" {
        return Ok(None);
    }
    let (days, times) = match text.split_once(' ') {
        Some((days, times)) => (Some(days), times),
        None => (None, text),
    };
    let mut named_days: Vec<&'static str> = Vec::new();
    if let Some(days) = days {
        for name in days.split(',') {
            let Some(day) = DAYS.into_iter().find(|day| *day == name) else {
                return Err("contains a day other than Mon, Tue, Wed, Thu, Fri, Sat, Sun");
            };
            if named_days.contains(&day) {
                return Err("contains a day twice");
            }
            named_days.push(day);
        }
    }
    let (from, to) = times.split_once('-').ok_or("has no times")?;
    match (time_of_day(from), time_of_day(to)) {
        (Some(from), Some(to)) if from != to => {
            let days = if named_days.is_empty() { DAYS.to_vec() } else { named_days };
            Ok(Some(WindowTimes { days, from, to }))
        }
        (Some(_), Some(_)) => Err("starts and ends at the same time"),
        _ => Err("has a time that is not HH:MM between 00:00 and 23:59"),
    }
}

fn time_of_day(text: &str) -> Option<u32> {
    let (hours, minutes) = text.split_once(':')?;
    let two_digits = |part: &str| {
        (part.len() == 2 && part.chars().all(|c| c.is_ascii_digit())).then(|| part.parse::<u32>().ok()).flatten()
    };
    let (hours, minutes) = (two_digits(hours)?, two_digits(minutes)?);
    (hours < 24 && minutes < 60).then_some(hours * 60 + minutes)
}
