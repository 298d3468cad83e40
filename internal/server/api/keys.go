package api

import "context"

// Keys reads and writes the keys of caches, counters and logs with a key index.
type Keys struct{ s *Session }

// Keys returns the session's operations on keys.
func (s *Session) Keys() Keys { return Keys{s} }

func useOf(w *KeyWrite) Use {
	if w.Change == KeyDelete {
		return Free
	}
	return Write
}

// beginWrite resolves the topic of w, and checks the permission and the quota.
func (k Keys) beginWrite(ctx context.Context, w *KeyWrite) error {
	if err := k.s.resolve(MayWrite, &w.Topic); err != nil {
		return err
	}
	if w.Change == KeyDelete {
		return k.s.admit(ctx, k.s.useOfDelete(w.Topic))
	}
	return k.s.admit(ctx, Write)
}

// useOfDelete returns the quota that applies to a delete in a resolved topic. In a log, a delete frees no storage.
func (s *Session) useOfDelete(topic string) Use {
	if s.HasQuota() {
		if t, err := s.backend.Reader.Topic(topic); err == nil && t.Type == LogTopic {
			return Write
		}
	}
	return Free
}

// Submit starts a write. It blocks only for the client's quota. done is called exactly once, from any
// goroutine, and must return quickly.
func (k Keys) Submit(ctx context.Context, w KeyWrite, done func(KeyResult, error)) {
	if err := k.beginWrite(ctx, &w); err != nil {
		done(KeyResult{}, err)
		return
	}
	k.submit(&w, done)
}

func (k Keys) submit(w *KeyWrite, done func(KeyResult, error)) {
	size := w.Size()
	if k.s.meter.CountWrite(1, size); k.s.HasQuota() && rewritesValue(w) {
		respond := done
		done = func(res KeyResult, err error) {
			k.s.chargeExcess(res.Stored, size)
			respond(res, err)
		}
	}
	k.s.backend.Keys.WriteKey(*w, done)
}

// Write performs a write and waits for its result. opts replaces the conditions and producer fields of w.
func (k Keys) Write(ctx context.Context, w KeyWrite, opts WriteOptions) (res KeyResult, err error) {
	if err := k.beginWrite(ctx, &w); err != nil {
		return res, err
	}
	if err := opts.applyTo(&w); err != nil {
		return res, err
	}
	err = k.s.writeIf(ctx, w.Topic, w.Key, false, &opts, func(c Condition) (err error) {
		if c.IfAbsent && w.Change == KeyTouch { // only a key that exists can be touched
			c = falseCondition()
		}
		w.Condition = c
		res, err = await(ctx, func(done func(KeyResult, error)) { k.submit(&w, done) })
		return err
	})
	return res, err
}

// TryRead is a non-blocking version of Read. If the value is available, it calls the reserve callback with its
// size, so that the caller can reserve memory for the response. If TryRead reports false, the client's quota
// was not charged and the caller must use Read.
func (k Keys) TryRead(q KeyRead, reserve func(bytes int) bool) (KeyValue, bool) {
	if !k.s.tryResolve(MayRead, &q.Topic) || k.s.meter.InDebt(Read) {
		return KeyValue{}, false
	}
	v, ok := k.s.backend.Keys.TryReadKey(q)
	if !ok || !reserve(len(v.Value)) {
		return KeyValue{}, false
	}
	k.s.meter.CountRead(len(q.Key) + len(v.Value))
	return v, true
}

// Read returns the value or the sum of a key.
func (k Keys) Read(ctx context.Context, q KeyRead) (KeyValue, error) {
	if err := k.s.begin(ctx, MayRead, Read, &q.Topic); err != nil {
		return KeyValue{}, err
	}
	v, err := k.s.backend.Keys.ReadKey(ctx, q)
	k.s.meter.CountRead(len(q.Key) + len(v.Value))
	return v, err
}

// StartRead starts a Read without blocking, and calls done exactly once, from any goroutine. done must not
// block. If the client has a quota, or its permission cannot be confirmed immediately, StartRead does nothing
// and returns false; the caller must then use Read.
func (k Keys) StartRead(q KeyRead, done func(KeyValue, error)) bool {
	if k.s.HasQuota() || !k.s.tryResolve(MayRead, &q.Topic) {
		return false
	}
	k.s.backend.Keys.StartReadKey(q, done)
	return true
}

// ReadAgain reads a key a second time, after the server discarded the first result for lack of memory. The
// client's quota was already charged for the given size, so ReadAgain does not wait for the quota, and charges
// only the bytes by which the value has grown.
func (k Keys) ReadAgain(ctx context.Context, q KeyRead, charged int) (KeyValue, error) {
	if err := k.s.resolve(MayRead, &q.Topic); err != nil {
		return KeyValue{}, err
	}
	v, err := k.s.backend.Keys.ReadKey(ctx, q)
	if grown := len(v.Value) - charged; grown > 0 {
		k.s.meter.CountRead(grown)
	}
	return v, err
}

// Scan returns one page of keys in sorted order.
func (k Keys) Scan(ctx context.Context, q KeyScan) (KeyPage, error) {
	if err := k.s.begin(ctx, MayRead, Read, &q.Topic); err != nil {
		return KeyPage{}, err
	}
	page, err := k.s.backend.Keys.ScanKeys(ctx, q)
	k.s.chargeKeys(page.Items)
	return page, err
}
