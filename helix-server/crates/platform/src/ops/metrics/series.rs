//! Writes the series of metrics that name topics or groups, within `helix.metrics.max.series`.

use std::cmp::Reverse;
use std::fmt;

use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::MetricType;

use super::scrape::gauge;

/// Writes series, and counts those beyond the limit.
pub(super) struct Series<'a, 'e> {
    encoder: &'a mut DescriptorEncoder<'e>,
    max_series: usize,
    left_out: Vec<(&'static str, u64)>,
}

impl<'a, 'e> Series<'a, 'e> {
    pub(super) fn new(encoder: &'a mut DescriptorEncoder<'e>, max_series: usize) -> Self {
        Self { encoder, max_series, left_out: Vec::new() }
    }

    pub(super) fn single(&mut self, name: &str, help: &str, metric: &impl EncodeMetric) -> fmt::Result {
        metric.encode(self.encoder.encode_descriptor(name, help, None, metric.metric_type())?)
    }

    pub(super) fn gauge(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        gauge(value).encode(self.encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
    }

    /// Keeps the first series.
    pub(super) fn family<L: EncodeLabelSet, M: EncodeMetric>(
        &mut self,
        name: &'static str,
        help: &str,
        mut series: impl Iterator<Item = (L, M)>,
    ) -> fmt::Result {
        let Some((labels, first)) = series.next() else { return Ok(()) };
        let mut family = self.encoder.encode_descriptor(name, help, None, first.metric_type())?;
        if self.max_series > 0 {
            first.encode(family.encode_family(&labels)?)?;
        }
        for (labels, metric) in series.by_ref().take(self.max_series.saturating_sub(1)) {
            metric.encode(family.encode_family(&labels)?)?;
        }
        let left_out = series.count() as u64 + u64::from(self.max_series == 0);
        if left_out > 0 {
            self.left_out.push((name, left_out));
        }
        Ok(())
    }

    /// Keeps the series with the highest urgency, so that the limit hides no trouble from alerts. Among equals
    /// it keeps the first, so that the choice is the same at each scrape.
    pub(super) fn urgent_first<L: EncodeLabelSet, M: EncodeMetric>(
        &mut self,
        name: &'static str,
        help: &str,
        series: impl Iterator<Item = (u64, L, M)>,
    ) -> fmt::Result {
        let mut ranked = Vec::from_iter(series.enumerate());
        if ranked.len() > self.max_series {
            ranked
                .select_nth_unstable_by_key(self.max_series, |(at, (urgency, ..))| (Reverse(*urgency), *at));
        }
        self.family(name, help, ranked.into_iter().map(|(_, (_, labels, metric))| (labels, metric)))
    }

    /// Runs `write` with a limit of at least `max_series`.
    pub(super) fn allowing(
        &mut self,
        max_series: usize,
        write: impl FnOnce(&mut Self) -> fmt::Result,
    ) -> fmt::Result {
        let usual = self.max_series;
        self.max_series = usual.max(max_series);
        let written = write(self);
        self.max_series = usual;
        written
    }

    /// Reports what was left out.
    pub(super) fn finish(mut self) -> fmt::Result {
        let help = "Series that this node omits because of helix.metrics.max.series, by metric";
        let left_out = std::mem::take(&mut self.left_out);
        self.max_series = usize::MAX;
        let left_out = left_out.into_iter().map(|(metric, count)| ([("metric", metric)], gauge(count)));
        self.family("helix_metrics_series_left_out", help, left_out)
    }
}
