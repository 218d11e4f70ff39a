//! How far the restore of a whole cluster has come. The cluster keeps that in a setting, so that a repetition
//! brings back nothing that was deleted since.

use helix_platform::config::topic::tier::RESTORED_FROM;

use super::settings::set;
use crate::client::configs::Resource;
use crate::commands::failure::Failure;
use crate::commands::output::warn;
use crate::mirror::site::Site;
use crate::mirror::standby::cluster_settings;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// Only single topics.
    Topics,
    /// ACLs, users and settings.
    Rights,
    Quotas,
}

impl Stage {
    fn word(self, cluster_id: &str) -> String {
        format!("{cluster_id}:{}", ["topics", "rights", "quotas"][self as usize])
    }

    pub(super) async fn read(site: &mut Site, cluster_id: &str) -> Result<Option<Self>, String> {
        let words = words(site).await?;
        Ok([Self::Quotas, Self::Rights, Self::Topics]
            .into_iter()
            .find(|it| words.contains(&it.word(cluster_id))))
    }

    /// Earlier releases don't know the setting.
    pub(super) async fn write(self, site: &mut Site, cluster_id: &str) -> Result<(), Failure> {
        let mut words = words(site).await?;
        words.retain(|it| !it.starts_with(cluster_id));
        words.push(self.word(cluster_id));
        if let Some(reason) = set(site, &Resource::AllBrokers, RESTORED_FROM, &words.join(",")).await?
            && self == Self::Rights
        {
            warn(&format!(
                "can't note this restore in the cluster, so only its topics will tell of it: {reason}"
            ));
        }
        Ok(())
    }
}

async fn words(site: &mut Site) -> Result<Vec<String>, String> {
    let value = cluster_settings::of_cluster(site).await?.remove(RESTORED_FROM).unwrap_or_default();
    Ok(value.split_terminator(',').map(str::to_owned).collect())
}
