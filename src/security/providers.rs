//! Resolves references to Kafka's config providers, such as `${file:/etc/kafka/secrets:key}`, for kafka-node's own
//! connections.
//!
//! The rules are those of Kafka's `ConfigTransformer`: only the names in `config.providers` are providers, their
//! classes decide what they do, and a result is not resolved again. The rendered files keep the references, because
//! Kafka resolves them itself.

use std::path::{Path, PathBuf};

use crate::checks::{Finding, Guard, Weight};
use crate::config::{Config, Property, is_secret, pairs, unread};
use crate::model::Role;
use crate::plan::ServiceSpec;
use crate::plan::properties::parse;

use super::access::AccessError;
use super::file::{is_missing, read_file};
use super::jaas;

const FILE: &str = "org.apache.kafka.common.config.provider.FileConfigProvider";
const DIRECTORY: &str = "org.apache.kafka.common.config.provider.DirectoryConfigProvider";
const ENVIRONMENT: &str = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
/// Secrets for which Kafka accepts any text.
const SIGNING_KEYS: [&str; 3] =
    ["delegation.token.secret.key", "delegation.token.master.key", "password.encoder.secret"];
/// Kafka exits if one of these is wrong for a listener with TLS.
const OF_STORES: [&str; 4] =
    ["ssl.keystore.password", "ssl.key.password", "ssl.keystore.key", "ssl.truststore.password"];

type Pairs = [(String, String)];

/// What the providers of this node's broker supply to its secret properties.
#[derive(Debug, Default)]
pub struct Provided {
    pub values: Vec<Property>,
    /// Each file, with the reason if it cannot be read.
    pub files: Vec<(PathBuf, Option<AccessError>)>,
}

/// Reads the secrets that the providers supply to this node's broker. Blocks.
pub fn provided(config: &Config) -> Provided {
    let of_broker = &config.this_node().properties;
    let properties = pairs(of_broker);
    let mut found = Provided::default();
    for property in of_broker.iter().filter(|it| is_secret(&it.key) && it.value.contains("${")) {
        let value = resolve(&property.value, &properties, &mut |file| {
            let content = read_file(file);
            found.files.push((file.to_owned(), content.as_ref().err().cloned()));
            content
        });
        found.values.extend(value.map(|value| Property { value, ..property.clone() }));
    }
    found
}

/// The properties with their references resolved. An unresolvable reference gets a placeholder (`config::unread`),
/// which is an error only if a connection needs the value.
pub(crate) fn resolved(
    properties: &Pairs,
    read: &mut dyn FnMut(&Path) -> Result<Vec<u8>, AccessError>,
) -> Vec<(String, String)> {
    let each = properties
        .iter()
        .map(|(key, value)| (key.clone(), resolve(value, properties, read).unwrap_or_else(|why| unread(&why))));
    each.collect()
}

/// What a reference lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    Variable,
    /// The file, or the key in it. Both may still arrive.
    File,
    /// No provider handles it, and Kafka's own code takes the text as a secret.
    Provider,
    /// No proof: Kafka may read a file that kafka-node does not, and a plug-in may resolve a reference itself.
    Unproven,
}

/// A reference that Kafka's own providers would leave as it is.
pub(crate) struct Broken {
    pub lack: Lack,
    /// It holds back the service if its text would admit a stranger, or if Kafka would exit. Otherwise it is a warning.
    pub finding: Finding,
}

/// The broken references of a service. Only files that this process `may_read` are judged. Blocks.
pub(crate) fn broken(service: &ServiceSpec, may_read: &dyn Fn(&Path) -> bool) -> Vec<Broken> {
    let role = service.role();
    if role == Role::ZooKeeper {
        return Vec::new();
    }
    let properties = parse(service.files.first().map_or("", |file| &file.text).as_bytes());
    let mut found = Vec::new();
    for (key, value) in &properties {
        // The message leaves out the text, because it may be a real password.
        if secrets_of(key, value, &properties).iter().any(|secret| is_left_as_text(secret, &properties)) {
            let text = format!("{role} cannot resolve a reference in {key}, so its text would be the secret");
            let remedy = "write ${NAME:...} with both braces, list NAME in config.providers without spaces, and set config.providers.NAME.class";
            found.push(Broken { lack: Lack::Provider, finding: Guard::ReferenceUnresolved.holds(role, text, remedy) });
            continue;
        }
        for reference in value.split("${").skip(1).filter_map(|rest| Some(rest.split_once('}')?.0)) {
            let Some((name, place)) = reference.split_once(':') else { continue };
            let variable = place.trim_start_matches(':');
            let mut is_fatal = opens_store(key, &properties);
            let (lack, why, remedy) = match class_of(name, &properties) {
                Some(ENVIRONMENT) if service.environment.iter().all(|(name, _)| name != variable) => {
                    let remedy = format!("set it in [{role}.environment], and reload");
                    (Lack::Variable, format!("the variable {variable} is not set"), remedy)
                }
                Some(FILE | DIRECTORY) if !place.contains(':') => {
                    let remedy = format!("write ${{{name}:/PATH:KEY}}");
                    (Lack::Provider, "it lacks the path or the key".to_owned(), remedy)
                }
                Some(FILE | DIRECTORY) if may_read(Path::new(place)) => {
                    let mut lack = Lack::Unproven;
                    let looked_up = look_up(reference, &properties, &mut |file| {
                        let content = read_file(file);
                        if content.as_ref().map_or_else(|_| is_missing(file), |it| str::from_utf8(it).is_ok()) {
                            lack = Lack::File;
                            // Only this provider fails for a missing file, whether or not the property is used.
                            is_fatal |= content.is_err() && class_of(name, &properties) == Some(FILE);
                        }
                        content
                    });
                    let Err(why) = looked_up else { continue };
                    (lack, why, "create or correct the file, or correct the reference".to_owned())
                }
                None if ["env", "file"].contains(&name) => {
                    let remedy =
                        format!("add it to config.providers, without spaces, and set config.providers.{name}.class");
                    (Lack::Unproven, format!("there is no config provider {name}"), remedy)
                }
                _ => continue,
            };
            let text = format!("{role} cannot resolve a reference in {key}: {why}");
            let finding = match lack != Lack::Unproven && (is_fatal || admits_clients(key, &properties)) {
                true => Guard::ReferenceUnresolved.holds(role, text, remedy),
                false => Finding::new(Weight::Warn, Guard::ReferenceUnresolved.code(), text, remedy),
            };
            found.push(Broken { lack, finding });
        }
    }
    found
}

/// Whether the property has secrets by which the JVM admits others. That holds also for a listener that the file lacks,
/// because the cluster may store further ones.
fn admits_clients(key: &str, properties: &Pairs) -> bool {
    let is_login = |key: &str| key.starts_with("listener.name.") && key.ends_with("sasl.jaas.config");
    let judges_logins = |key: &str| is_login(key) || key.ends_with("sasl.server.callback.handler.class");
    // A plug-in gets all properties, and may compare a client's password with any of them.
    let has_plugin = properties.iter().any(|(key, value)| judges_logins(key) && !is_of_kafka(value));
    let is_of_store = OF_STORES.iter().any(|name| key.ends_with(name));
    SIGNING_KEYS.contains(&key) || is_login(key) || (has_plugin && is_secret(key) && !is_of_store)
}

/// Whether a value that begins with a class names one of Kafka's own.
fn is_of_kafka(value: &str) -> bool {
    value.trim().starts_with("org.apache.kafka.")
}

/// Whether a listener with TLS, or the client of the controllers or of ZooKeeper, opens a store with the property `key`.
fn opens_store(key: &str, properties: &Pairs) -> bool {
    let get = |key: &str| properties.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.as_str());
    let entries = |key: &str| get(key).unwrap_or_default().split(',').filter_map(|entry| entry.trim().split_once(':'));
    let uses_key = |listener: &str| {
        let mapped = entries("listener.security.protocol.map").find(|(name, _)| name.eq_ignore_ascii_case(listener));
        let protocol = mapped.map_or(listener, |(_, protocol)| protocol.trim());
        let in_effect = |name: &str| {
            let own = format!("listener.name.{}.{name}", listener.to_ascii_lowercase());
            if get(&own).is_some() { own } else { name.to_owned() }
        };
        let has_plugin = get(&in_effect("ssl.engine.factory.class")).is_some();
        let has_tls = ["SSL", "SASL_SSL"].iter().any(|it| it.eq_ignore_ascii_case(protocol));
        has_tls && !has_plugin && OF_STORES.iter().any(|name| in_effect(name) == key)
    };
    if key.strip_prefix("zookeeper.").is_some_and(|name| OF_STORES.contains(&name)) {
        return get("zookeeper.ssl.client.enable").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    }
    let of_controllers = get("controller.listener.names").unwrap_or_default().split(',').map(str::trim);
    entries("listeners").map(|(listener, _)| listener).chain(of_controllers).any(uses_key)
}

/// The secrets in a property that Kafka's own code uses as they are. A plug-in may resolve references itself, and the
/// wrong password of a key store admits no client.
fn secrets_of(key: &str, value: &str, properties: &Pairs) -> Vec<String> {
    if SIGNING_KEYS.contains(&key) {
        return vec![value.to_owned()];
    }
    // A broker ignores this key without the name of a listener.
    if !key.starts_with("listener.name.") {
        return Vec::new();
    }
    let Some(prefix) = key.strip_suffix("sasl.jaas.config") else { return Vec::new() };
    let handler = format!("{prefix}sasl.server.callback.handler.class");
    if !is_of_kafka(value) || properties.iter().any(|(name, class)| *name == handler && !is_of_kafka(class)) {
        return Vec::new();
    }
    jaas::property(value).map(|module| module.passwords_of_users()).unwrap_or_default()
}

/// Whether a secret is written as a reference that no provider would replace. A password may contain `${` by chance.
fn is_left_as_text(secret: &str, properties: &Pairs) -> bool {
    let Some(rest) = secret.strip_prefix("${") else { return false };
    let has_provider = rest.split_once(':').is_some_and(|(name, _)| class_of(name, properties).is_some());
    if has_provider { !rest.contains('}') } else { rest.ends_with('}') }
}

fn class_of<'a>(provider: &str, properties: &'a Pairs) -> Option<&'a str> {
    let get = |key: &str| properties.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.trim());
    // Kafka does not trim the names, so that in `file, env` only the first one is a provider.
    let names = properties.iter().rfind(|(key, _)| key == "config.providers");
    let is_listed = names.is_some_and(|(_, names)| names.split(',').any(|name| name == provider));
    get(&format!("config.providers.{provider}.class")).filter(|_| is_listed)
}

/// Whether each reference in `value` is to an environment variable of the JVM.
pub(crate) fn names_only_variables(value: &str, properties: &Pairs) -> bool {
    value.split("${").skip(1).filter_map(|reference| reference.split_once(':')).all(|(name, _)| {
        let key = format!("config.providers.{name}.class");
        properties.iter().rfind(|it| it.0 == key).is_some_and(|(_, class)| class.trim() == ENVIRONMENT)
    })
}

fn resolve(
    value: &str,
    properties: &Pairs,
    read: &mut dyn FnMut(&Path) -> Result<Vec<u8>, AccessError>,
) -> Result<String, String> {
    let (mut text, mut rest) = (String::new(), value);
    while let Some((before, after)) = rest.split_once("${")
        && let Some((reference, after)) = after.split_once('}')
    {
        text.push_str(before);
        text.push_str(&look_up(reference, properties, read)?.unwrap_or_else(|| format!("${{{reference}}}")));
        rest = after;
    }
    Ok(text + rest)
}

/// The value of `provider:path:key`; `None` if there is no such provider, so that the text is not a reference.
fn look_up(
    reference: &str,
    properties: &Pairs,
    read: &mut dyn FnMut(&Path) -> Result<Vec<u8>, AccessError>,
) -> Result<Option<String>, String> {
    let get = |key: &str| properties.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.trim());
    let Some((name, place)) = reference.split_once(':') else { return Ok(None) };
    let Some(class) = class_of(name, properties) else { return Ok(None) };
    if ![FILE, DIRECTORY].contains(&class) {
        return Err(format!(
            "only Kafka can use the config provider {name}; set [kafka] client.properties_file to a file that has the value instead of the reference"
        ));
    }
    // Kafka would resolve a relative path from the working directory of the broker, which is not that of a command.
    let (path, key) = place
        .split_once(':')
        .filter(|(path, _)| path.starts_with('/'))
        .ok_or_else(|| format!("the config provider reference has no absolute path; write ${{{name}:/PATH:KEY}}"))?;
    let allowed = get(&format!("config.providers.{name}.param.allowed.paths")).filter(|paths| !paths.is_empty());
    let contains =
        |allowed: &str| Path::new(path).starts_with(allowed.trim()) && !path.split('/').any(|part| part == "..");
    if allowed.is_some_and(|paths| !paths.split(',').any(contains)) {
        return Err(format!(
            "{path} is not in config.providers.{name}.param.allowed.paths; add it there, or correct the path"
        ));
    }
    let mut text = |file: &Path| {
        let bytes = read(file).map_err(|error| error.to_string())?;
        String::from_utf8(bytes).map_err(|_| format!("{} is not a text file in UTF-8", file.display()))
    };
    let value = match class {
        FILE => parse(escaped(&text(Path::new(path))?).as_bytes())
            .into_iter()
            .rfind(|(name, _)| name == key)
            .map(|(_, value)| value),
        _ if key.contains('/') => None,
        _ => Some(text(&Path::new(path).join(key))?),
    };
    value.map(Some).ok_or_else(|| format!("{path} does not contain {key}"))
}

/// The provider reads its file as UTF-8, but [`parse`] reads ISO-8859-1 with escapes.
fn escaped(text: &str) -> String {
    let unit = |unit: u16| match u8::try_from(unit).ok().filter(u8::is_ascii) {
        Some(byte) => char::from(byte).to_string(),
        None => format!("\\u{unit:04X}"),
    };
    text.encode_utf16().map(unit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Roles;
    use crate::plan::RenderedFile;

    fn value(text: &str) -> Result<String, String> {
        let properties = format!(
            "config.providers=f,d,vault\nconfig.providers.f.class={FILE}\nconfig.providers.d.class={DIRECTORY}\n\
             config.providers.d.param.allowed.paths=/dir\nconfig.providers.vault.class=a.Vault\nconfig.providers.unlisted.class={FILE}"
        );
        resolve(text, &parse(properties.as_bytes()), &mut |file| match file.to_str() {
            Some("/a") => Ok("k=old\nk = gr\u{fc}n\nagain=${f:/a:k}\n".into()),
            Some("/dir/k") => Ok("whole".into()),
            _ => Err(AccessError::Settings("missing".to_owned())),
        })
    }

    #[test]
    fn references_are_resolved_once_by_the_class_of_their_provider() {
        assert_eq!(value("x=\"${f:/a:k}\" y=${d:/dir:k};").as_deref(), Ok("x=\"gr\u{fc}n\" y=whole;"));
        assert_eq!(value("${f:/a:again}").as_deref(), Ok("${f:/a:k}"));
        for plain in ["${file:/a:k}", "${unlisted:/a:k}", "pass${word}", "${f:/a:k"] {
            assert_eq!(value(plain).as_deref(), Ok(plain));
        }
    }

    fn service(text: String) -> ServiceSpec {
        ServiceSpec {
            roles: Roles::only(Role::Kafka),
            program: PathBuf::new(),
            args: Vec::new(),
            environment: vec![("SET".to_owned(), String::new())],
            directory: PathBuf::new(),
            files: vec![RenderedFile { path: PathBuf::new(), text }],
            identity: Vec::new(),
            probe_address: String::new(),
            main_class: "",
            proof_args: Vec::new(),
        }
    }

    #[test]
    fn a_reference_without_a_provider_never_becomes_a_password() {
        let holds = |text: String| broken(&service(text), &|_| true).iter().any(|it| it.finding.guard().is_some());
        let login = |module: &str, password: &str, more: &str| {
            format!("listener.name.a.plain.sasl.jaas.config={module} required user_app={password};\n{more}")
        };
        let own = "org.apache.kafka.common.security.plain.PlainLoginModule";
        for password in ["\"${env:SET}\"", "\"${evn:SET}\"", "\"${secrets:/f:k}\"", "\"${A}${B}\"", "\"${SET}\""] {
            assert!(holds(login(own, password, "")), "{password}");
        }
        assert!(holds("delegation.token.secret.key=${env:SET}".to_owned()));
        let handler = |prefix: &str| format!("{prefix}sasl.server.callback.handler.class=a.Handler");
        assert!(holds(login(own, "\"${env:SET}\"", &handler("listener.name.b.plain."))));
        assert!(holds(login(own, "\"${env:SET}\"", &handler(""))));

        assert!(!holds(login(own, "\"${env:SET}\"", &handler("listener.name.a.plain."))));
        assert!(!holds(login("a.Module", "\"${env:SET}\"", "")));
        assert!(!holds(login(own, "\"pa${ss:word}\"", "")));
        let declared = format!("config.providers=env\nconfig.providers.env.class={ENVIRONMENT}");
        assert!(!holds(login(own, "\"${env:SET}\"", &declared)));
        assert!(holds(login(own, "\"${env:SET\"", &declared)));
        assert!(holds(login(own, "\"${env:SET}\"", &declared.replace("=env", "=file, env"))));
        assert!(!holds(login(own, "\"${env:SET}\"", "").replace("listener.name.a.plain.", "")));
    }

    #[test]
    #[allow(clippy::disallowed_methods)] // the file that a reference names
    fn a_reference_to_something_that_is_not_there_is_broken() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("secrets").display().to_string();
        std::fs::write(&file, "k=v\n").expect("written");
        let findings = |value: &str, may_read: bool| {
            let text = format!(
                "config.providers=e,f,vault\nconfig.providers.e.class={ENVIRONMENT}\nconfig.providers.f.class={FILE}\n\
                 config.providers.vault.class=a.Vault\nx={0}\nx.password={0}\npassword.encoder.secret={0}",
                value.replace("PATH", &file)
            );
            Vec::from_iter(broken(&service(text), &|_| may_read).into_iter().map(|it| it.finding))
        };
        let holds = |value: &str| Vec::from_iter(findings(value, true).iter().map(|it| it.guard().is_some()));
        assert_eq!(holds("${f:PATH.gone:k}"), [true, true, true]);
        for left_as_text in ["${e:UNSET}", "${f:PATH:other}", "${f:k}"] {
            assert_eq!(holds(left_as_text), [false, false, true], "{left_as_text}");
        }
        for unproven in ["${env:SET}", "${f:relative:k}", "${f:/:k}"] {
            assert_eq!(holds(unproven)[..2], [false, false], "{unproven}");
        }
        let problems = |value, may_read| String::from_iter(findings(value, may_read).into_iter().map(|it| it.text));
        assert_eq!(problems("${e:SET} ${e::SET} ${f:PATH:k} ${vault:k} pa${ss:word}", true), "");
        assert_eq!(problems("${f:/none:k}", false), "");
        for (value, reason) in [
            ("${e:UNSET}", "in x: the variable UNSET is not set"),
            ("${f:PATH:other}", "does not contain other"),
            ("${f:PATH.gone:k}", "secrets.gone"),
            ("${env:SET}", "there is no config provider env"),
        ] {
            assert!(problems(value, true).contains(reason), "{value}: {}", problems(value, true));
        }
    }

    #[test]
    fn an_unset_variable_holds_a_start_only_if_kafka_would_admit_strangers_or_exit() {
        let tls = "listeners=A://:1, B://:2\nlistener.security.protocol.map=A:PLAINTEXT, B:SASL_SSL\n";
        let with = |line: &str| format!("{tls}{line}");
        for (key, more, is_held) in [
            ("ssl.truststore.password", "listeners=PLAINTEXT://:1".to_owned(), false),
            ("ssl.truststore.password", "listeners=SSL://:1".to_owned(), true),
            ("ssl.keystore.password", with(""), true),
            ("ssl.keystore.password", with("listener.name.b.ssl.keystore.password=own"), false),
            ("ssl.keystore.password", with("ssl.engine.factory.class=a.Factory"), false),
            ("listener.name.a.ssl.key.password", with(""), false),
            ("listener.name.b.ssl.key.password", with(""), true),
            ("reporter.token", with(""), false),
            ("auth.password", with("listener.name.b.plain.sasl.server.callback.handler.class=a.Handler"), true),
            ("ssl.truststore.password", "controller.listener.names=SSL".to_owned(), true),
            ("zookeeper.ssl.truststore.password", "zookeeper.ssl.client.enable=true".to_owned(), true),
            ("zookeeper.ssl.truststore.password", with(""), false),
            ("sasl.jaas.config", with(""), false),
            ("listener.name.c.plain.sasl.jaas.config", with(""), true),
            ("delegation.token.secret.key", with(""), true),
        ] {
            let text =
                format!("config.providers=e\nconfig.providers.e.class={ENVIRONMENT}\n{key}=${{e:UNSET}}\n{more}");
            let found = Vec::from_iter(broken(&service(text), &|_| true).iter().map(|it| it.finding.guard().is_some()));
            assert_eq!(found, [is_held], "{key}: {more}");
        }
    }

    #[test]
    fn a_variable_is_told_by_the_class_of_its_provider() {
        let text = format!("config.providers.e.class={ENVIRONMENT}\nconfig.providers.env.class=a.Vault");
        let values = ["a=${e:A} b=${e:B}", "${env:A}", "${e:A}${env:B}"];
        assert_eq!(values.map(|value| names_only_variables(value, &parse(text.as_bytes()))), [true, false, false]);
    }

    #[test]
    fn a_reference_without_a_value_has_a_reason() {
        for (text, reason) in [
            ("${f:/a:other}", "/a does not contain other"),
            ("${f:/b:k}", "missing"),
            ("${f:a:k}", "no absolute path"),
            ("${d:/dir:/a}", "does not contain"),
            ("${d:/dir/..:a}", "allowed.paths"),
            ("${vault:k}", "only Kafka can use the config provider vault"),
        ] {
            assert!(value(text).is_err_and(|why| why.contains(reason)), "{text}: {:?}", value(text));
        }
    }
}
