package httpfront

import (
	"context"
	"fmt"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/server/api"
)

// watch streams the changes of keys, or the sums of a counter topic, as server-sent events. With ?retained
// it first sends a snapshot between "resync-begin" and "resync-end" events. No change is lost between the
// snapshot and the live events.
type watch struct {
	q      *request
	ctx    context.Context
	filter api.Filter
	sums   bool
	// catchingUp is set while the subscription may still deliver changes older than the snapshot. A change is
	// then skipped if the key already has a different version.
	catchingUp bool
}

// watch streams key changes until the client disconnects.
func (q *request) watch() error {
	t, err := q.lookup(api.MayRead)
	if err != nil {
		return err
	}
	w := &watch{q: q, sums: t.Type == api.CounterTopic}
	if t.Type == api.LogTopic && !t.Settings.KeyIndex {
		return invalid("cannot watch keys of log topic %q, which has no key index: follow its records with GET /v1/topics/%s/records", q.topic, q.topic)
	}
	if w.filter.Key, err = q.key(); err != nil {
		return err
	}
	if prefix := q.query.Get("prefix"); prefix != "" && w.filter.Key == nil {
		w.filter.Prefix = []byte(prefix)
	}
	retained, err := q.flag("retained")
	if err != nil {
		return err
	}
	resumed := q.lastEventID() != ""
	w.catchingUp = retained && !resumed
	ctx, cancel := q.waitContext()
	defer cancel()
	w.ctx = ctx
	req := api.SubscribeRequest{Topic: q.topic, Start: q.resumeStart(api.Start{Kind: api.StartEnd}), Filter: w.filter}
	if retained {
		req.Mirror.Resumed = resumed
		if req.Mirror.From, err = q.session.Log().ValuesFrom(ctx, q.topic); err != nil {
			return causeIfDone(ctx, err)
		}
	}
	// Subscribe before taking the snapshot, so that no change falls between the two.
	f, err := q.subscribe(ctx, req)
	if err != nil {
		return err
	}
	defer f.Close()
	return q.streamEvents(ctx, &f, w.sendSnapshot, w.delivery)
}

// sendSnapshot sends the current values if the client requested them.
func (w *watch) sendSnapshot(send sender) error {
	if !w.catchingUp {
		return nil
	}
	bracket := func(kind string) error {
		return send(func(e *eventWriter) error {
			e.change("", func(dst []byte) []byte { return fmt.Appendf(dst, `{"type":%q}`, kind) })
			return nil
		})
	}
	if err := bracket("resync-begin"); err != nil {
		return err
	}
	for ask := (api.KeyScan{Topic: w.q.topic, Prefix: w.filter.Prefix, Limit: eventRecords, Sums: w.sums}); ; {
		page, err := w.page(&ask)
		if err == nil {
			err = send(func(e *eventWriter) error {
				for i := range page.Items {
					page.Items[i].Key = append([]byte{}, page.Items[i].Key...)
					e.value("", &page.Items[i], w.sums)
				}
				return nil
			})
		}
		if err != nil {
			return err
		}
		if ask.After = page.Next; page.Next == nil {
			return bracket("resync-end")
		}
	}
}

// page returns the next page of the snapshot. For a watch on a single key it holds at most that key.
func (w *watch) page(ask *api.KeyScan) (api.KeyPage, error) {
	if w.filter.Key == nil {
		return w.q.session.Keys().Scan(w.ctx, *ask)
	}
	v, err := w.currentValue(w.filter.Key)
	if err != nil || !v.Found {
		return api.KeyPage{}, err
	}
	return api.KeyPage{Items: []api.KeyValue{v}}, nil
}

// currentValue reads the current value or sum of a key.
func (w *watch) currentValue(key []byte) (api.KeyValue, error) {
	v, err := w.q.session.Keys().Read(w.ctx, api.KeyRead{Topic: w.q.topic, Key: key, Sum: w.sums})
	v.Key = key
	return v, err
}

// delivery writes the changes in d as events.
func (w *watch) delivery(e *eventWriter, d *api.Delivery) error {
	if d.Gap != nil {
		e.gapEvent(d)
	}
	e.begin(d)
	told := map[string]bool{}
	err := d.Each(&e.reader, func(v *batch.View, entry int) error {
		id := e.advance(v, entry)
		if v.Key == nil || v.Kind != batch.Value && v.Kind != batch.Tombstone && !w.sums {
			return nil
		}
		if w.sums && told[string(v.Key)] {
			return nil // the sum already sent includes this change
		}
		key := append([]byte{}, v.Key...)
		version := api.VersionOf(e.reader.Header(), v)
		item := api.KeyValue{Key: key, Found: v.Kind == batch.Value, Value: v.Value, Version: version, Expiry: v.Expiry, Written: v.AppendTime}
		if w.sums || w.catchingUp {
			now, err := w.currentValue(key)
			if err != nil {
				return err
			}
			if !w.sums && now.Found && now.Version != version {
				return nil // superseded by a change that was or will be sent
			}
			if w.sums {
				item, told[string(key)] = now, true
			}
		}
		e.value(id, &item, w.sums)
		return e.err
	})
	w.catchingUp = w.catchingUp && !d.AtEnd
	return err
}

// value writes a change event with a key's value, sum or deletion.
func (e *eventWriter) value(id string, v *api.KeyValue, sum bool) {
	e.change(id, func(dst []byte) []byte {
		switch {
		case sum:
			return jsonl.AppendSum(dst, &jsonl.Sum{Key: v.Key, Sum: v.Sum, Deleted: !v.Found, Expires: v.Expiry.Time()})
		case !v.Found:
			return valueObject(dst, "deleted", v, false)
		}
		return valueObject(dst, "put", v, false)
	})
}

func (e *eventWriter) change(id string, data func([]byte) []byte) {
	e.event(id, "change")
	e.buf = data(append(e.buf, "data: "...))
	e.done()
}
