//! [`in_span`]: polls a future inside a span.

use std::pin::Pin;
use std::task::{Context, Poll};

use pin_project_lite::pin_project;
use tracing::Span;

/// Polls `future` inside `span`, which the caller keeps. A disabled span costs one comparison per poll, and
/// nothing on completion.
pub(crate) fn in_span<F: Future>(span: &Span, future: F) -> InSpan<'_, F> {
    InSpan { span, future }
}

pin_project! {
    /// Future of [`in_span`].
    pub(crate) struct InSpan<'s, F> {
        span: &'s Span,
        #[pin]
        future: F,
    }
}

impl<F: Future> Future for InSpan<'_, F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        if this.span.is_disabled() {
            return this.future.poll(context);
        }
        let _inside = this.span.enter();
        this.future.poll(context)
    }
}
