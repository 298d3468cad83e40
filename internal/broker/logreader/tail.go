package logreader

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/status"
)

const tailRetryInterval = 50 * time.Millisecond

// Tail passes the records of a topic to the deliver callback until ctx is done, and retries after every error.
// If the topic is deleted or the cursor becomes invalid, it starts again from the restart position. The
// callback's missed argument is true if a delivery does not continue the previous one. A deletion is reported
// as an empty delivery. unavailable is called whenever this broker cannot tell whether there are new records.
func Tail(ctx context.Context, fetch func(context.Context, FetchRequest) (Delivery, error), topic string,
	from Start, restart func() Start, deliver func(d *Delivery, missed bool), unavailable func(),
) {
	for ctx.Err() == nil {
		req := FetchRequest{Topic: topic, Start: from}
		continues := from.Kind == StartCursor
		if continues {
			req.Wait = MaxWait
		}
		d, err := fetch(ctx, req)
		if err == nil {
			from = Start{Kind: StartCursor, Cursor: d.Cursor}
			deliver(&d, !continues || d.Gap != nil)
			d.Release()
			continue
		}
		switch status.CodeOf(err) {
		case status.TopicNotFound, status.CursorTopicGone, status.CursorInvalid:
			if from = restart(); continues {
				deliver(&Delivery{}, true)
			}
		case status.Unavailable:
			unavailable()
		}
		tasks.Pause(ctx, tailRetryInterval)
	}
}
