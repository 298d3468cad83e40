package httpfront

import (
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

var eraseRoute = route{
	serve: (*request).erase,
	query: []param{
		{name: "wait", description: "how long to work before responding with the progress, at most 10m (default: 20s)"},
		{name: "before", description: "continue an erasure: the value of before in its last response"},
	},
}

func (q *request) erase() error {
	wait, err := q.duration("wait", 0)
	if err != nil {
		return err
	}
	if wait > api.MaxEraseWait {
		return invalid("wait must be at most %v, got %v", api.MaxEraseWait, wait)
	}
	req := &quirev1.EraseRequest{}
	if q.query.Has("wait") {
		req.WaitMs = uint32(max(wait.Milliseconds(), 1))
	}
	if text := q.query.Get("before"); text != "" {
		before, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			return invalid("before must be the time from an earlier response, got %.80q", text)
		}
		req.BeforeUs = before.UnixMicro()
	}
	return q.run(req)
}
