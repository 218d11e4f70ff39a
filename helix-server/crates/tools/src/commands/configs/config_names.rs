//! Catches misspelled configurations. Brokers reset one that doesn't exist without an error.

use helix_platform::config::{live, topic};

use crate::client::cluster::Cluster;
use crate::client::configs::Resource;
use crate::client::topics::nearest;
use crate::commands::failure::Failure;

/// Fails at a name that neither the cluster nor this program knows.
pub(crate) async fn check(
    cluster: &mut Cluster,
    resource: &Resource,
    names: &[String],
) -> Result<(), Failure> {
    let is_known = |name: &&String| match resource {
        Resource::Topic(_) => topic::find(name).is_some(),
        Resource::Broker(_) | Resource::AllBrokers => live::is_known(name),
        // Brokers check these.
        Resource::Group(_) | Resource::Loggers(_) => true,
    };
    let doubtful: Vec<&String> = names.iter().filter(|name| !is_known(name)).collect();
    if doubtful.is_empty() {
        return Ok(());
    }
    let mut known = cluster.configs(resource).await?;
    // For all brokers, the cluster lists only what is set.
    if *resource == Resource::AllBrokers {
        known.extend(cluster.configs(&Resource::Broker(cluster.controller_id())).await?);
    }
    let known = || known.iter().map(|config| config.name.as_str());
    let Some(name) = doubtful.into_iter().find(|name| known().all(|known| known != *name)) else {
        return Ok(());
    };
    let hint = nearest(name, known())
        .map_or("`helix-server configs describe --all` shows all".to_owned(), |it| {
            format!("did you mean `{it}`?")
        });
    Err(Failure::new(format!("{resource}: no configuration `{name}`; {hint}")))
}
