//! The flags that choose among the histories of a store.

use clap::Args;
use helix_platform::ids::ClusterId;

use super::found::Found;
use super::succession::{self, Standing};
use crate::commands::output::warn;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct Chosen {
    /// The --remote-store of the nodes: s3://BUCKET/PREFIX, az://CONTAINER/PREFIX,
    /// gs://BUCKET/PREFIX or file:///FOLDER
    pub(super) url: String,
    /// Only this topic; can be repeated
    #[arg(long, value_name = "NAME")]
    pub(super) topic: Vec<String>,
    /// Only the tiered data of the cluster with this id
    #[arg(long, value_name = "ID")]
    pub(super) cluster: Option<ClusterId>,
    /// Only the history with this number in `tier list`, which a newer topic of the same name hides
    #[arg(long, value_name = "NUMBER", requires = "cluster")]
    history: Option<u64>,
}

impl Chosen {
    pub(super) fn matching(&self, mut all: Vec<Found>) -> Result<Vec<Found>, String> {
        all.retain(|it| self.topic.is_empty() || self.topic.contains(&it.topic.name));
        all.retain(|it| self.history.is_none_or(|number| it.folders().any(|it| it.group.0 == number)));
        self.check_topics(&all).map(|()| all)
    }

    /// One history for each name. Warns of records that are left out.
    pub(super) fn to_attach(&self, all: Vec<Found>) -> Result<Vec<Found>, String> {
        let mut all = self.matching(all)?;
        for it in all.iter().filter(|it| it.has_records() && self.history.is_none()) {
            let (name, cluster) = (&it.topic.name, it.cluster);
            match it.standing {
                Standing::Drill if self.cluster.is_none() => warn(&format!(
                    "this leaves out topic {name} of cluster {cluster}, which was a drill; see --cluster"
                )),
                Standing::Current | Standing::Borrowed if it.is_hidden => warn(&format!(
                    "this leaves out an earlier history of topic {name}: to get it, use --cluster {cluster} \
                     --history {} --topic {name} --as NEW-NAME",
                    it.number()
                )),
                _ => {}
            }
        }
        all.retain(|it| !it.is_hidden || self.history.is_some());
        let chosen = if self.cluster.is_some() { all } else { succession::of_production(all)? };
        self.check_topics(&chosen).map(|()| chosen)
    }

    fn check_topics(&self, found: &[Found]) -> Result<(), String> {
        match self.topic.iter().find(|name| found.iter().all(|it| it.topic.name != **name)) {
            Some(name) => Err(format!(
                "found no history of a topic `{name}` for this; `helix-server tier list` shows all"
            )),
            None => Ok(()),
        }
    }
}
