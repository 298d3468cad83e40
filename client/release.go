package client

import (
	"context"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// keyspaceBitmap has one bit for each 1/1024 of the keyspace. A bit is set if the application is processing a
// record in that part.
type keyspaceBitmap [1 << busyBits / 64]uint64

const busyBits = 10

// mark sets the bit for key. For a record without a key it marks the whole key range, since the record could be
// anywhere in it.
func (b *keyspaceBitmap) mark(key []byte, in keyspace.KeyRange) {
	if key != nil {
		at := keyspace.PositionOf(key)
		in = keyspace.KeyRange{First: at, Last: at}
	}
	for part := in.First >> (64 - busyBits); part <= in.Last>>(64-busyBits); part++ {
		b[part/64] |= 1 << (part % 64)
	}
}

// free returns, in order, the parts of a key range in which the application is not processing any record.
func (b *keyspaceBitmap) free(in keyspace.KeyRange) (parts []keyspace.KeyRange) {
	for part := in.First >> (64 - busyBits); part <= in.Last>>(64-busyBits); part++ {
		if b[part/64]>>(part%64)&1 == 1 {
			continue
		}
		first := part << (64 - busyBits)
		own, _ := in.Intersect(keyspace.KeyRange{First: first, Last: first + (1<<(64-busyBits) - 1)})
		if n := len(parts); n > 0 && parts[n-1].Last+1 == own.First {
			parts[n-1].Last = own.Last
		} else {
			parts = append(parts, own)
		}
	}
	return parts
}

// releaseKeys returns to the group the key ranges that a rebalance has assigned to other members, without
// waiting for the next poll. It keeps the parts with records that the application is still processing, which
// may take a long time. It does nothing during a poll, because the poll applies the new assignment itself.
func (m *Member) releaseKeys(ctx context.Context) {
	if !m.polls.TryLock() {
		return
	}
	defer m.polls.Unlock()
	m.mu.Lock()
	next := m.next
	m.mu.Unlock()
	if next == nil || !next.MayLetGo {
		return
	}
	to, err := cursors.Decode(next.Cursor)
	if err != nil {
		return
	}
	var gone, stays []keyspace.KeyRange
	for _, has := range m.at.KeyRanges() {
		for _, b := range has.Outside(to.KeyRanges()) {
			gone = append(gone, m.polled.busy.free(b)...)
		}
		stays = append(stays, has.Outside(gone)...)
	}
	if len(gone) == 0 {
		return
	}
	// Stop reading the released key ranges before notifying the group's coordinator. If the notification fails,
	// the member's next poll reports the release.
	share := m.at.Share(gone)
	m.at = m.at.Share(stays)
	m.done, m.committed = restrictCursor(m.done, stays), restrictCursor(m.committed, stays)
	res, err := m.sync(ctx, &quirev1.SyncGroupRequest{Member: m.id, Turn: m.generation, HeardTurn: next.Turn, Cursor: share.Encode(), LetsGo: true})
	if err == nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.noteAssignment(res)
	}
}

// restrictCursor returns cursor restricted to the given key ranges.
func restrictCursor(cursor string, keyRanges []keyspace.KeyRange) string {
	if at, err := cursors.Decode(cursor); err == nil {
		return at.Share(keyRanges).Encode()
	}
	return cursor
}
