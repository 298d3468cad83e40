package storage_test

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/storage"
)

// The model records, for each segment, the state that must survive a crash, followed by the steps that may or
// may not have taken effect. A segment's steps apply in order, so recovery must show the state after some
// prefix of those steps.

// content is the state of one segment.
type content struct {
	exists  bool
	sealed  bool
	lost    uint64 // records lost in a repair
	meta    storage.Meta
	batches [][]byte
}

type stepKind uint8

const (
	stepCreate stepKind = iota
	stepAppend
	stepCut
	stepSeal
	stepDelete
)

func (k stepKind) String() string {
	return [...]string{"create", "append", "cut", "seal", "delete"}[k]
}

// step is one operation on one segment.
type step struct {
	kind  stepKind
	meta  storage.Meta
	batch []byte
	cut   int // number of batches to keep
	// weak is set if the step was acknowledged but may exist only in the page cache.
	weak bool
}

// apply returns the state after s. The result shares no slices with c.
func (c content) apply(s step) content {
	c.batches = slices.Clone(c.batches)
	switch s.kind {
	case stepCreate:
		c = content{exists: true, meta: s.meta}
	case stepAppend:
		c.batches = append(c.batches, s.batch)
	case stepCut:
		c.batches = c.batches[:min(s.cut, len(c.batches))]
	case stepSeal:
		c.sealed = true
	case stepDelete:
		c = content{}
	}
	return c
}

// tail returns the position of the next batch.
func (c content) tail() storage.Tail {
	t := storage.Tail{
		Base: c.meta.Base, UserBefore: c.meta.UserBefore, Chain: c.meta.Chain, LastTime: c.meta.NotBefore,
	}
	if n := len(c.batches); n > 0 {
		t = tailAfter(c.batches[n-1])
	}
	return t
}

func tailAfter(b []byte) storage.Tail {
	h, err := batch.ParseHeader(b)
	if err != nil {
		panic(err)
	}
	return storage.Tail{
		Base: h.End(), UserBefore: h.UserBefore + h.UserRecords(),
		Chain: batch.NextChain(b), LastTime: h.AppendTime,
	}
}

// same describes the first difference between two states, or returns "" if they are equal.
func (c content) same(o content) string {
	switch {
	case c.exists != o.exists:
		return fmt.Sprintf("it exists: %v, want %v", c.exists, o.exists)
	case c.meta != o.meta:
		return fmt.Sprintf("its meta is %+v, want %+v", c.meta, o.meta)
	case c.sealed != o.sealed:
		return fmt.Sprintf("it is sealed: %v, want %v", c.sealed, o.sealed)
	case c.lost != o.lost:
		return fmt.Sprintf("it lost %d records, want %d", c.lost, o.lost)
	case len(c.batches) != len(o.batches):
		return fmt.Sprintf("it has %d batches, want %d", len(c.batches), len(o.batches))
	}
	for i := range c.batches {
		if !bytes.Equal(c.batches[i], o.batches[i]) {
			return fmt.Sprintf("batch %d of %d differs", i, len(c.batches))
		}
	}
	return ""
}

// track is the model of one segment ID, across deletions and re-creations.
type track struct {
	id ident.SegmentID
	// sure is the state that must survive a crash. doubt lists the later steps that may or may not survive.
	sure  content
	doubt []step
	seg   *storage.Segment
}

// now returns the state that the running store should have.
func (t *track) now() content {
	c := t.sure
	for _, s := range t.doubt {
		c = c.apply(s)
	}
	return c
}

// answered records that s was acknowledged. A durable acknowledgment also confirms all earlier steps.
func (t *track) answered(s step) {
	weak := t.now().meta.Durability.Weak
	switch {
	case weak && s.kind == stepAppend:
		s.weak = true
		t.doubt = append(t.doubt, s)
	case weak && s.kind == stepCut:
		t.cutDoubt(s.cut)
	default:
		t.doubt = append(t.doubt, s)
		t.confirmAll()
	}
}

// confirmAll marks all steps as durable, as after a seal, a Close or a durable acknowledgment.
func (t *track) confirmAll() {
	t.sure, t.doubt = t.now(), nil
}

// cutDoubt discards all batches after the first n, whether they are durable or in doubt.
func (t *track) cutDoubt(n int) {
	if n < len(t.sure.batches) {
		t.sure.batches = slices.Clone(t.sure.batches[:n])
	}
	t.doubt = slices.DeleteFunc(t.doubt, func(s step) bool {
		if s.kind != stepAppend {
			return false
		}
		n--
		return n < len(t.sure.batches)
	})
}

// unsure records that the outcome of s is unknown.
func (t *track) unsure(s step) { t.doubt = append(t.doubt, s) }

// recovered checks the segment's state after Open, and updates the model to match. The state must result from
// some prefix of the steps in doubt. If cacheKept is set, the page cache survived, so that prefix must include
// all acknowledged weak steps.
func (t *track) recovered(found content, cacheKept bool) error {
	least := 0
	if cacheKept {
		for i, s := range t.doubt {
			if s.weak {
				least = i + 1
			}
		}
	}
	var why string
	c := t.sure
	for k := 0; ; k++ {
		if k >= least {
			if why = found.same(c); why == "" {
				t.found(c)
				return nil
			}
		}
		if k == len(t.doubt) {
			break
		}
		c = c.apply(t.doubt[k])
	}
	return fmt.Errorf("segment %v: %s (and no state from %s to that fits)", t.id, why, t.sure)
}

// found adopts c as the segment's state. The unsynced tail of a weak-durability segment stays in doubt until
// the next power failure.
func (t *track) found(c content) {
	if !c.exists || !c.meta.Durability.Weak || c.sealed || t.sure.meta != c.meta {
		t.sure, t.doubt = c, nil
		return
	}
	n := 0
	for n < min(len(c.batches), len(t.sure.batches)) && bytes.Equal(c.batches[n], t.sure.batches[n]) {
		n++
	}
	t.sure.batches, t.doubt = slices.Clone(c.batches[:n]), nil
	for _, b := range c.batches[n:] {
		t.doubt = append(t.doubt, step{kind: stepAppend, batch: b, weak: true})
	}
}

func (c content) String() string {
	if !c.exists {
		return "no segment"
	}
	s := fmt.Sprintf("%d batches", len(c.batches))
	if c.sealed {
		s += ", sealed"
	}
	return s
}
