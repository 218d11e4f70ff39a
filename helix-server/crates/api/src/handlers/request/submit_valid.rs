//! For requests with many changes: an invalid change does not hold up the others, which are submitted
//! together.

use helix_broker::broker::controller::SubmitError;

use crate::handlers::response::errors::ApiError;

/// Passes all valid parts of a request to `change` at once. Returns the outcome of each part, in order.
pub(crate) async fn submit_valid<T, R, F>(
    parts: impl IntoIterator<Item = Result<T, ApiError>>,
    change: impl FnOnce(Vec<T>) -> F,
) -> Vec<Result<R, ApiError>>
where
    F: Future<Output = Vec<Result<R, SubmitError>>>,
{
    let (mut valid, mut refusals) = (Vec::new(), Vec::new());
    for part in parts {
        refusals.push(part.map(|part| valid.push(part)));
    }
    let mut outcomes = if valid.is_empty() { Vec::new() } else { change(valid).await }.into_iter();
    let outcome = |refusal: Result<(), ApiError>| {
        refusal?;
        let outcome = outcomes.next().unwrap_or(Err(SubmitError::Timeout));
        outcome.map_err(|error| ApiError::from(&error))
    };
    refusals.into_iter().map(outcome).collect()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::ResponseError;

    use super::*;

    #[tokio::test]
    async fn each_part_gets_its_own_outcome() {
        let refused = || ApiError::new(ResponseError::InvalidRequest, "wrong");
        let mut calls = 0;
        let outcomes = submit_valid([Ok(1), Err(refused()), Ok(2), Ok(3)], |parts| {
            calls += 1;
            let change = |part| if part == 2 { Err(SubmitError::ShuttingDown) } else { Ok(part * 10) };
            std::future::ready(parts.into_iter().map(change).collect())
        });
        let stopping = ApiError::from(&SubmitError::ShuttingDown);
        assert_eq!(outcomes.await, [Ok(10), Err(refused()), Err(stopping), Ok(30)]);
        assert_eq!(calls, 1);
    }
}
