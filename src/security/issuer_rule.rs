//! Finds out whether this node's JVMs accept a trusted issuer that is no authority: by an option, or else by Java's
//! security properties (`PKIXValidator.allowNonCaAnchor`). `chain` applies the result.
//!
//! With `[java] home = "auto"` every installed Java counts, because the choice among them would have to run them.
//!
//! Effects: through `file` and `java`, which read Java's files and look for its installations.

use std::path::{Path, PathBuf};

use crate::config::{Config, JavaHome};
use crate::machine::host::HostRoot;
use crate::machine::java;
use crate::plan::properties;

use super::chain::Issuers;
use super::file::read_file;

pub(super) const ANY_ISSUER: &str = "jdk.security.allowNonCaAnchor";
/// Below the home of Java 9 and later, of a JRE 8, and of a JDK 8.
const FILES: [&str; 3] =
    ["conf/security/java.security", "lib/security/java.security", "jre/lib/security/java.security"];
/// Files can include each other in a circle.
const DEEPEST_INCLUDE: u32 = 3;

/// Where the rule is set. The default has no JVM, and so allows only authorities.
#[derive(Clone, Debug, Default)]
pub(crate) struct IssuerRule(Vec<Jvm>);

#[derive(Clone, Debug)]
struct Jvm {
    option: Option<String>,
    /// The file of `-Djava.security.properties`.
    own_file: Option<PathBuf>,
    java: JavaHome,
}

impl IssuerRule {
    pub(crate) fn of(config: &Config) -> IssuerRule {
        let jvm = |role| {
            let value = |key| {
                config.jvm(role).1.iter().rev().find_map(|option| {
                    let definition = option.text.strip_prefix("-D")?;
                    let (name, value) = definition.split_once('=').unwrap_or((definition, ""));
                    (name == key).then_some(value)
                })
            };
            let file =
                value("java.security.properties").map(|url| url.trim_start_matches('=').trim_start_matches("file:"));
            Jvm {
                option: value(ANY_ISSUER).map(str::to_owned),
                own_file: file.map(PathBuf::from),
                java: config.java.clone(),
            }
        };
        IssuerRule(config.this_node().jvms().map(jvm).collect())
    }

    /// Blocks.
    pub(crate) fn read(&self) -> Issuers {
        if self.0.iter().any(Jvm::allows_any) { Issuers::Any } else { Issuers::Authorities }
    }
}

impl Jvm {
    fn allows_any(&self) -> bool {
        let allows = |value: String| value.is_empty() || value.eq_ignore_ascii_case("true");
        if let Some(value) = self.option.clone().or_else(|| value_in(self.own_file.as_ref()?, DEEPEST_INCLUDE)) {
            return allows(value);
        }
        let homes = java::possible_homes(&self.java, &HostRoot::machine());
        let files = homes.iter().flat_map(|home| FILES.map(|file| home.join(file)));
        files.filter_map(|file| value_in(&file, DEEPEST_INCLUDE)).any(allows)
    }
}

/// The last value of [`ANY_ISSUER`] in `file`. From Java 24 on it can include other files.
fn value_in(file: &Path, depth: u32) -> Option<String> {
    properties::parse(&read_file(file).ok()?).into_iter().rev().find_map(|(key, value)| match key.as_str() {
        ANY_ISSUER => Some(value.trim().to_owned()),
        "include" => value_in(&file.parent()?.join(value.trim()), depth.checked_sub(1)?),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods)] // the files of a Java
    fn an_option_comes_before_the_files_of_java() {
        let issuers = |option: &str, files: &[(&str, &str)]| {
            let home = tempfile::tempdir().unwrap();
            for (file, text) in files {
                let path = home.path().join(file);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            let text = format!(
                "[[node]]\nname = 'a'\nid = 1\nroles = ['kafka']\n[[node]]\nname = 'b'\nid = 2\n[java]\nhome = 'HOME'\n[kafka]\njvm_options = [{option}]\n"
            );
            let text = text.replace("HOME", home.path().to_str().unwrap());
            IssuerRule::of(&crate::config::read(&[("test".to_owned(), text)], Some("a"), &[]).unwrap()).read()
        };
        let (allowed, usual) = ("jdk.security.allowNonCaAnchor = TRUE\n", FILES[0]);
        assert_eq!(
            issuers("", &[(usual, "#jdk.security.allowNonCaAnchor=true\ninclude java.security")]),
            Issuers::Authorities
        );
        assert_eq!(issuers("'-Djdk.security.allowNonCaAnchor=false'", &[(usual, allowed)]), Issuers::Authorities);
        assert_eq!(issuers("'-Djdk.security.allowNonCaAnchor'", &[]), Issuers::Any);
        assert_eq!(FILES.map(|file| issuers("", &[(file, allowed)])), [Issuers::Any; 3]);
        assert_eq!(issuers("", &[(usual, "include ../more"), ("conf/more", allowed)]), Issuers::Any);
        assert_eq!(issuers("'-Djava.security.properties==file:HOME/own'", &[("own", allowed)]), Issuers::Any);
    }
}
