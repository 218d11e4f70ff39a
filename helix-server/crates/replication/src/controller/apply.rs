//! Passes each command to the part of the image that it changes.

use std::sync::Arc;

use super::commands::{Command, CommandOutcome, CommandResult};
use super::image::ClusterImage;

impl Command {
    /// See [`ClusterImage::apply`].
    pub fn apply_to(self, image: &mut ClusterImage) -> CommandResult {
        match self {
            Self::Base(command) => return image.apply(command),
            Self::Register(registration, declared) => return image.register_with(registration, declared),
            Self::ByHand(command) => return image.apply_by_hand(command),
            Self::UnlessBanning(command) => return image.apply_unless_it_touches_bans(command),
            Self::SetDemoted(node, is_demoted) => return image.set_demoted(node, is_demoted),
            Self::CreateAttached(topic, history) => return image.create_attached(topic, history),
            Self::WithDefaultFactor(command) => return image.apply_with_default_factor(command),
            Self::CreateAfterLoss(topic, history, losses) => {
                return image.create_after_loss(topic, history, &losses);
            }
            Self::PromoteAfterLoss(mirror, change, losses) => {
                return image.promote_after_loss(mirror, change, &losses);
            }
            Self::SetLosses(changes) => image.set_losses(changes),
            Self::KeepFactors(factors) => image.keep_factors(&factors),
            Self::LimitFactors(factors) => image.limit_factors(&factors),
            Self::Reached(ends) => image.note_reached(&ends),
            Self::CopyExtents(mirror, extents) => image.copy_extents(mirror, extents),
            Self::Hold => image.hold_retention(),
            Self::GapBegan(partition, gap) => image.correct_gap(partition, &gap),
            Self::ReleaseHold => image.recoveries.release(),
            Self::Attach(changes) => image.attach(changes),
            Self::Vote(requests) => requests.iter().for_each(|it| image.vote(it)),
            Self::SuspendVotes => image.suspend_votes(),
            Self::ResumeVotes(led) => led.into_iter().for_each(|it| image.arbiter.resume(it.0, it.1)),
            Self::Inherit(node, inherited) => image.inherit(node, inherited),
            Self::SkipGroups(last) => image.next_group = image.next_group.max(last.0.min(1 << 60) + 1),
            Self::Release(topics) => image.release(&topics),
            Self::Session(change) => Arc::make_mut(&mut image.sessions).apply(change),
            Self::SetDead(node, is_dead) => image.set_dead(node, is_dead),
        }
        Ok(CommandOutcome::Done)
    }
}
