package httpfront

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// getKeys handles a GET on the keys of a cache or counter topic. It gets one key if the query names it, and
// otherwise watches or lists the keys.
func (q *request) getKeys() error {
	if q.query.Has("key") || q.query.Has("key64") {
		return q.get()
	}
	if q.accepts("text/event-stream") {
		return q.watch()
	}
	return q.scan()
}

// get responds with the raw value of a key, or with the sum of a counter.
func (q *request) get() error {
	if q.accepts("text/event-stream") {
		return q.watch()
	}
	key, err := q.requiredKey()
	if err != nil {
		return err
	}
	t, err := q.lookup(api.MayRead)
	if err != nil {
		return err
	}
	asked := api.KeyRead{Topic: q.topic, Key: key, Version: q.query.Get("version"), Sum: t.Type == api.CounterTopic}
	if asked.By, err = q.freshness(); err != nil {
		return err
	}
	release, err := q.reserveMemory(int64(t.Settings.MaxValueBytes))
	if err != nil {
		return err
	}
	v, err := q.session.Keys().Read(q.Context(), asked)
	if len(v.Value) > writeBytes {
		defer release()
	} else {
		// The value is small, so release the memory reserved for a large one now. A slow client would otherwise
		// hold it while reading the response.
		release()
	}
	if err != nil {
		return err
	}
	if !v.Found && !asked.Sum {
		return status.New(status.KeyNotFound, "key %q of topic %q has no value", key, q.topic)
	}
	asObject, err := q.flag("json")
	if err != nil {
		return err
	}
	h := q.w.Header()
	h.Set("Cache-Control", "no-cache") // HTTP caches must revalidate with the ETag
	if v.Version != "" && v.Found {
		h.Set("ETag", tagOf(v.Version))
	}
	if v.Expiry > 0 {
		h.Set("Quire-Expires", jsonl.Time(v.Expiry.Time()))
	}
	switch {
	case asObject:
		v.Key = key
		return q.writeJSONBytes(append(valueObject(nil, "", &v, asked.Sum), '\n'))
	case asked.Sum:
		return q.writeJSONBytes(append(strconv.AppendInt(nil, v.Sum, 10), '\n'))
	}
	h.Set("Quire-Written", jsonl.Time(v.Written.Time()))
	return q.writeRaw(v.Value)
}

// writeRaw sends value unchanged, with headers that stop a browser from running it as a page of this origin.
func (q *request) writeRaw(value []byte) error {
	h := q.w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Security-Policy", "default-src 'none'; sandbox")
	h.Set("Content-Length", strconv.Itoa(len(value)))
	_, _ = q.w.Write(value) // fails only if the client has disconnected
	return nil
}

// valueObject appends a key and its value, or its sum if sum is set, as a JSON object.
func valueObject(dst []byte, kind string, v *api.KeyValue, sum bool) []byte {
	if sum {
		return jsonl.AppendSum(dst, &jsonl.Sum{Key: v.Key, Sum: v.Sum, Expires: v.Expiry.Time()})
	}
	return jsonl.AppendItem(dst, kind, &jsonl.Item{
		Key: v.Key, Value: v.Value, Version: v.Version, Expires: v.Expiry.Time(), Written: v.Written.Time(),
	})
}

// freshness returns the read consistency that the parameter "read" selects.
func (q *request) freshness() (api.Freshness, error) {
	switch by := q.query.Get("read"); by {
	case "", "lease":
		return api.ByLease, nil
	case "quorum":
		return api.ByQuorum, nil
	case "stale-ok":
		return api.Stale, nil
	default:
		return 0, invalid("read must be lease, quorum or stale-ok, got %q", by)
	}
}

// put stores the body as the value of a key.
func (q *request) put() error {
	t, err := q.lookup(api.MayWrite)
	if err != nil {
		return err
	}
	w := api.KeyWrite{Change: api.KeyPut}
	if w.Expiry, err = q.expiry(); err != nil {
		return err
	}
	value, release, err := q.readBody(int(t.Settings.MaxValueBytes))
	if err != nil {
		return err
	}
	defer release()
	w.Value = value
	res, err := q.write(w)
	if err != nil {
		return err
	}
	return q.writeVersion(res.Version)
}

// writeVersion sends a key's version as the body and as the ETag.
func (q *request) writeVersion(version string) error {
	q.w.Header().Set("ETag", tagOf(version))
	return q.writeJSONBytes(fmt.Appendf(nil, "{\"version\":%q}\n", version))
}

// remove deletes a cache entry or a counter.
func (q *request) remove() error {
	if _, err := q.write(api.KeyWrite{Change: api.KeyDelete}); err != nil {
		return err
	}
	q.w.WriteHeader(http.StatusNoContent)
	return nil
}

// touch sets a new TTL on a key.
func (q *request) touch() error {
	ttl, err := q.duration("ttl", -1)
	if ttl < 0 && err == nil {
		err = invalid("ttl is required: use a duration such as 30m, or 0 for no expiry")
	}
	if err != nil {
		return err
	}
	res, err := q.write(api.KeyWrite{Change: api.KeyTouch, Expiry: api.Expiry{TTL: api.TTLOf(ttl)}})
	if err != nil {
		return err
	}
	return q.writeVersion(res.Version)
}

// add increments a counter and responds with its new sum.
func (q *request) add() error {
	w := api.KeyWrite{Change: api.KeyAdd, Delta: 1}
	var err error
	if text := q.query.Get("delta"); text != "" {
		if w.Delta, err = strconv.ParseInt(text, 10, 64); err != nil {
			return invalid("delta must be an integer between %d and %d, got %q", math.MinInt64, math.MaxInt64, text)
		}
	}
	if w.Expiry, err = q.expiry(); err != nil {
		return err
	}
	res, err := q.write(w)
	if err != nil {
		return err
	}
	return q.writeJSONBytes(append(strconv.AppendInt(nil, res.Sum, 10), '\n'))
}

// write applies w to the key that the request names, with the request's deduplication and conditional headers,
// and waits for the result.
func (q *request) write(w api.KeyWrite) (res api.KeyResult, err error) {
	w.Topic = q.topic
	if w.Key, err = q.requiredKey(); err != nil {
		return res, err
	}
	opts, err := q.writeOptions()
	if err != nil {
		return res, err
	}
	if res, err = q.session.Keys().Write(q.Context(), w, opts); err != nil {
		return res, q.asPrecondition(err)
	}
	q.reportDeduplication(res.Repeated, res.ShortWindow)
	return res, nil
}

// scan responds with one page of keys in sorted order.
func (q *request) scan() error {
	t, err := q.lookup(api.MayRead)
	if err != nil {
		return err
	}
	most, err := q.number("max", maxRead, maxRead)
	if err != nil {
		return err
	}
	ask := api.KeyScan{
		Topic: q.topic, Prefix: []byte(q.query.Get("prefix")), Limit: most, Sums: t.Type == api.CounterTopic,
	}
	if from := q.query.Get("from"); from != "" {
		if ask.After, err = parseScanCursor(&ask, from); err != nil {
			return err
		}
	}
	release, err := q.reserveMemory(4 * readBytes)
	if err != nil {
		return err
	}
	defer release()
	until := time.Now().Add(searchTimeout)
	page, err := q.session.Keys().Scan(q.Context(), ask)
	for err == nil && len(page.Items) == 0 && page.Next != nil && time.Now().Before(until) {
		ask.After = page.Next
		page, err = q.session.Keys().Scan(q.Context(), ask)
	}
	if err != nil {
		return err
	}
	q.w.Header().Set("Content-Type", linesType)
	q.w.Header().Set("Cache-Control", "no-store")
	out := newLineWriter(q.w)
	defer out.release()
	cursor := ""
	if page.Next != nil {
		cursor = scanCursor(&ask, page.Next)
		q.setCursorHeader(cursor)
	}
	for i := range page.Items {
		v := &page.Items[i]
		v.Key = append([]byte{}, v.Key...) // non-nil, so that an empty key is not encoded as a missing one
		out.buf = valueObject(out.buf, "", v, ask.Sums)
		out.endLine()
	}
	if cursor != "" {
		out.cursor(cursor, false)
	}
	return out.flush()
}

// scanCursor encodes the position after a key, with a checksum that binds it to the scan's topic and prefix.
// The Go client uses the same format.
func scanCursor(s *api.KeyScan, after []byte) string {
	scan := slices.Concat([]byte(s.Topic), []byte{0}, s.Prefix, []byte{0}, after)
	return "s" + base64.RawURLEncoding.EncodeToString(binary.LittleEndian.AppendUint32(slices.Clone(after), uint32(xxh3.Hash(scan))))
}

// parseScanCursor verifies a cursor from scanCursor and returns its key.
func parseScanCursor(s *api.KeyScan, cursor string) ([]byte, error) {
	b, err := base64.RawURLEncoding.DecodeString(cursor[1:])
	if err == nil && len(b) >= 4 && scanCursor(s, b[:len(b)-4]) == cursor {
		return b[:len(b)-4], nil
	}
	return nil, status.New(status.CursorInvalid, "%q is not a valid cursor for this scan of topic %q", cursor, s.Topic)
}

// expiry parses the parameters ttl and keep-ttl.
func (q *request) expiry() (api.Expiry, error) {
	ttl, err := q.duration("ttl", 0)
	if err != nil {
		return api.Expiry{}, err
	}
	keep, err := q.flag("keep-ttl")
	return api.Expiry{TTL: api.TTLOf(ttl), Keep: keep}, err
}
