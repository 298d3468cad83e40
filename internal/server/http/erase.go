package httpfront

import (
	"encoding/base64"
	"strconv"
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

// eraseKeysRequest is the body of a request that erases keys. Proxies log URLs, so keys are not accepted there.
type eraseKeysRequest struct {
	Keys   []*string `json:"keys,omitempty"`
	Keys64 []*string `json:"keys64,omitempty"`
	// Ticket comes from the list of erasures, and makes a retry safe.
	Ticket string `json:"ticket,omitempty"`
}

// countKeysRequest is the body of the preview of an erasure.
type countKeysRequest struct {
	Keys   []*string `json:"keys,omitempty"`
	Keys64 []*string `json:"keys64,omitempty"`
	// From is the previous response's next.
	From string `json:"from,omitempty"`
}

// decodeKeys returns the keys that are given as text, followed by those in base64. Its errors quote no key.
func decodeKeys(text, encoded []*string) (keys [][]byte, err error) {
	for i, s := range append(text, encoded...) {
		if s == nil {
			return nil, invalid("key %d is null: records without a key cannot be erased", i+1)
		}
		key := []byte(*s)
		if i >= len(text) {
			if key, err = base64.StdEncoding.DecodeString(*s); err != nil {
				return nil, invalid("element %d of keys64 is not valid base64", i+1-len(text))
			}
		}
		keys = append(keys, key)
	}
	return keys, nil
}

func (q *request) eraseKeys() error {
	var body eraseKeysRequest
	if err := q.decodeJSON(&body); err != nil {
		return err
	}
	if body.Ticket == "" && q.Header.Get("Idempotency-Key") != "" {
		return invalid("Idempotency-Key does not deduplicate an erasure: get this URL, and send its ticket in the body")
	}
	keys, err := decodeKeys(body.Keys, body.Keys64)
	if err != nil {
		return err
	}
	return q.run(&quirev1.EraseKeysRequest{Topic: q.topic, Keys: keys, Ticket: body.Ticket})
}

func (q *request) countKeys() error {
	var body countKeysRequest
	if err := q.decodeJSON(&body); err != nil {
		return err
	}
	keys, err := decodeKeys(body.Keys, body.Keys64)
	if err != nil {
		return err
	}
	return q.run(&quirev1.CountKeysRequest{Topic: q.topic, Keys: keys, From: body.From})
}

func (q *request) keyErasure() error {
	number, err := strconv.ParseUint(q.pathValue("number"), 10, 64)
	if err != nil || number == 0 {
		return invalid("the number of an erasure must be a positive integer")
	}
	return q.run(&quirev1.KeyErasuresRequest{Topic: q.topic, Number: number})
}
