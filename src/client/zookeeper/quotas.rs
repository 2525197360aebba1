//! Reads and changes one key of the quotas of clients in their znodes, as Kafka's `AdminZkClient` does.
//!
//! Effects: reads and writes ZooKeeper.

use serde_json::json;
use zookeeper_client::{Acls, Client, CreateMode, Error};

use crate::model::settings::{QUOTA_CLIENT, QUOTA_USER, QuotaChange, QuotaEntity};

use super::acls::{USERS, wanted};
use super::config_znode::{ConfigZnode, DEFAULT, decoded, encoded};
use super::session::ZooKeeperError;
use super::znode::{self, AT_ONCE, read_all};

const CONFIG: &str = "/config";
const CLIENTS: &str = "/config/clients";
const NOTIFICATION: &str = "/config/changes/config_change_";
const NO_SETTINGS: &[u8] = br#"{"version":1,"config":{}}"#;

/// The value of `key` for each entity that has it. One pass is not atomic, so this repeats until two agree; the caller
/// limits the time.
pub(crate) async fn read(client: &Client, key: &str) -> Result<Vec<(QuotaEntity, f64)>, Error> {
    let mut last = read_once(client, key).await?;
    loop {
        let next = read_once(client, key).await?;
        if next == last {
            return Ok(next);
        }
        last = next;
    }
}

async fn read_once(client: &Client, key: &str) -> Result<Vec<(QuotaEntity, f64)>, Error> {
    client.sync(CONFIG).await?;
    let mut found = Vec::new();
    let mut parents = vec![CLIENTS.to_owned(), USERS.to_owned()];
    while !parents.is_empty() {
        let paths = children(client, &std::mem::take(&mut parents)).await?;
        for (path, znode) in paths.iter().zip(read_all(client, &paths).await?) {
            let Some(entity) = entity_at(path) else { continue };
            if znode.stat.is_some_and(|stat| stat.num_children > 0) {
                parents.push(format!("{path}/clients"));
            }
            // Kafka too takes invalid JSON for a znode without settings.
            let settings = ConfigZnode::parse(path, &znode.data).unwrap_or_default().config;
            let value = settings.get(key).and_then(|value| value.trim().parse::<f64>().ok());
            found.extend(value.filter(|value| value.is_finite()).map(|value| (entity, value)));
        }
    }
    Ok(found)
}

/// The sorted paths directly below `parents`.
async fn children(client: &Client, parents: &[String]) -> Result<Vec<String>, Error> {
    let mut paths = Vec::new();
    for some in parents.chunks(AT_ONCE) {
        let pending: Vec<_> = some.iter().map(|parent| (parent, client.list_children(parent))).collect();
        for (parent, names) in pending {
            match names.await {
                Err(Error::NoNode) => {}
                names => paths.extend(names?.iter().map(|name| format!("{parent}/{name}"))),
            }
        }
    }
    paths.sort();
    Ok(paths)
}

/// Makes the changes of a key with whole numbers, and notifies the brokers of each. That is no transaction, because
/// ZooKeeper 3.4 does not understand how the client creates a znode in one.
pub(crate) async fn write(
    client: &Client,
    key: &str,
    changes: &[QuotaChange],
    protects: bool,
) -> Result<(), ZooKeeperError> {
    for (entity, value) in changes {
        edit_entity(client, &entity_path(entity), key, &|_| value.map(|it| (it as i64).to_string()), protects).await?;
    }
    Ok(())
}

/// The new value of a key, from its present one.
type Edit<'a> = &'a dyn Fn(Option<&str>) -> Option<String>;

/// Changes one key of the znode `name` below `/config`. Replication quotas are keys of brokers and topics.
pub(crate) async fn edit_entity(
    client: &Client,
    name: &str,
    key: &str,
    edit: Edit<'_>,
    protects: bool,
) -> Result<(), ZooKeeperError> {
    make_parents(client, NOTIFICATION, protects).await?;
    loop {
        client.sync(CONFIG).await?;
        match write_one(client, name, key, edit, protects).await {
            Err(ZooKeeperError::Conflict) => {}
            result => return result,
        }
    }
}

async fn write_one(
    client: &Client,
    name: &str,
    key: &str,
    edit: Edit<'_>,
    protects: bool,
) -> Result<(), ZooKeeperError> {
    let path = format!("{CONFIG}/{name}");
    let znode = znode::read(client, &path).await?;
    match (changed(ConfigZnode::parse(&path, &znode.data)?, key, edit), znode.stat) {
        // An earlier try may have failed before its notification.
        (None, _) => {}
        (Some(data), Some(stat)) => drop(client.set_data(&path, data.as_bytes(), Some(stat.version)).await?),
        (Some(data), None) => {
            make_parents(client, &path, protects).await?;
            create(client, &path, data.as_bytes(), CreateMode::Persistent, protects).await?;
        }
    }
    let notification = json!({ "version": 2, "entity_path": name }).to_string();
    Ok(create(client, NOTIFICATION, notification.as_bytes(), CreateMode::PersistentSequential, protects).await?)
}

async fn create(client: &Client, path: &str, data: &[u8], mode: CreateMode, protects: bool) -> Result<(), Error> {
    client.create(path, data, &mode.with_acls(Acls::new(&wanted(path, protects)))).await.map(drop)
}

/// The new content; `None` if the znode has this value.
fn changed(ConfigZnode { mut config, .. }: ConfigZnode, key: &str, edit: Edit<'_>) -> Option<String> {
    let value = edit(config.get(key).map(String::as_str));
    let former = match &value {
        Some(value) => config.insert(key.to_owned(), value.clone()),
        None => config.remove(key),
    };
    (former != value).then(|| json!({ "version": 1, "config": config }).to_string())
}

async fn make_parents(client: &Client, path: &str, protects: bool) -> Result<(), Error> {
    for (end, _) in path.match_indices('/').skip(1) {
        let parent = &path[..end];
        if client.check_stat(parent).await?.is_some() {
            continue;
        }
        let data = if entity_at(parent).is_some() { NO_SETTINGS } else { &[] };
        match create(client, parent, data, CreateMode::Persistent, protects).await {
            Ok(()) | Err(Error::NodeExists) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Deletes the znodes without settings of the client ids that begin with `prefix`. Kafka 2.6 keeps such znodes, and
/// reads all of them at each start.
pub(crate) async fn delete_empty(client: &Client, prefix: &str) -> Result<(), Error> {
    client.sync(CONFIG).await?;
    let prefix = format!("{CLIENTS}/{}", encoded(prefix));
    let mut paths = children(client, &[CLIENTS.to_owned()]).await?;
    paths.retain(|path| path.starts_with(&prefix));
    for (path, znode) in paths.iter().zip(read_all(client, &paths).await?) {
        if let Some(stat) = znode.stat
            && ConfigZnode::parse(path, &znode.data).is_ok_and(|it| it.config.is_empty())
        {
            match client.delete(path, Some(stat.version)).await {
                Ok(()) | Err(Error::NoNode | Error::BadVersion) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(())
}

/// The path below `/config`.
fn entity_path(entity: &QuotaEntity) -> String {
    let parts = [(QUOTA_USER, "users"), (QUOTA_CLIENT, "clients")].into_iter().filter_map(|(kind, directory)| {
        Some(format!("{directory}/{}", entity.get(kind)?.as_deref().map_or(DEFAULT.to_owned(), encoded)))
    });
    Vec::from_iter(parts).join("/")
}

/// `None` too for a name that Kafka would encode differently, because no request can change that znode.
fn entity_at(path: &str) -> Option<QuotaEntity> {
    let path = path.strip_prefix(CONFIG)?.strip_prefix('/')?;
    let part = |kind: &str, name: &str| (kind.to_owned(), (name != DEFAULT).then(|| decoded(name)));
    let entity = match Vec::from_iter(path.split('/'))[..] {
        ["clients", client] => [part(QUOTA_CLIENT, client)].into(),
        ["users", user] => [part(QUOTA_USER, user)].into(),
        ["users", user, "clients", client] => [part(QUOTA_USER, user), part(QUOTA_CLIENT, client)].into(),
        _ => return None,
    };
    (entity_path(&entity) == path).then_some(entity)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entities_have_the_paths_that_kafka_gives_them() {
        let name = Some("a-b_c.d \"*+/~é<default>".to_owned());
        let entity = QuotaEntity::from([(QUOTA_USER.to_owned(), None), (QUOTA_CLIENT.to_owned(), name)]);
        let path = "users/<default>/clients/a-b_c.d%20%22%2A%2B%2F%7E%C3%A9%3Cdefault%3E";
        assert_eq!(entity_path(&entity), path);
        assert_eq!(entity_at(&format!("/config/{path}")), Some(entity));
        for other in ["/config", "/config/users", "/config/users/a/clients", "/config/topics/a", "/config/clients/a b"]
        {
            assert_eq!(entity_at(other), None, "{other}");
        }
    }

    #[test]
    fn a_change_keeps_the_other_keys() {
        let parse = |text: &str| ConfigZnode::parse("", text.as_bytes()).expect("a znode");
        let login = r#"{"version":1,"config":{"SCRAM-SHA-256":"salt=YQ=="}}"#;
        assert_eq!(changed(parse(login), "rate", &|_| None), None);
        let set = changed(parse(login), "rate", &|_| Some(i64::MAX.to_string())).expect("a change");
        assert_eq!(parse(&set).config["rate"], i64::MAX.to_string());
        let removed = changed(parse(&set), "rate", &|_| None).expect("a change");
        assert_eq!(parse(&removed).config, parse(login).config);
    }
}
