package keyindex

import (
	"bytes"

	"github.com/quirelog/quire/internal/base/ident"
)

// ScanItem is a live key with its entry and the location of its record.
type ScanItem struct {
	Key   []byte
	Entry Entry
	Place Place
}

// Page is the result of one call of Scan.
type Page struct {
	Items []ScanItem
	// Next is the key after which the scan continues, or nil at the end.
	Next []byte
	// Tick is set if a key's expiry has passed on the wall clock but is later than the newest append time in
	// the log. The caller must commit a control batch with the current time, so that all replicas agree that
	// the key has expired, and retry.
	Tick bool
}

// maxScanKeys limits the keys that one Scan examines, since many of them may be deleted. maxScanBytes limits
// the approximate size of the page's records.
const (
	maxScanKeys  = 10_000
	maxScanBytes = 4 << 20
)

// Scan returns up to limit live keys with a prefix, in key order. To continue a scan, pass the previous
// result's Page.Next as the second argument; for the first page, pass nil. Each page is a snapshot, but later
// pages reflect later writes.
//
// Page.Next is simply the last key examined, so it stays valid across splits and merges. A scan of several
// ranges can continue in all of them from the smallest such key.
func (x *Index) Scan(prefix, place []byte, limit int, now ident.Timestamp) Page {
	from := prefix
	if place != nil && bytes.Compare(place, prefix) >= 0 {
		from = append(bytes.Clone(place), 0)
	}
	var p Page
	var last []byte
	looked, size := 0, uint64(0)
	for key, e := range x.From(from) {
		if !bytes.HasPrefix(key, prefix) {
			break
		}
		if looked == maxScanKeys || len(p.Items) == limit || size >= maxScanBytes {
			p.Next = append([]byte{}, last...)
			break
		}
		last = key
		looked++
		if e.Live(x.clock) {
			p.Tick = p.Tick || e.Expired(now)
			size += uint64(e.Size)
			p.Items = append(p.Items, ScanItem{append([]byte{}, key...), e, x.PlaceOf(&e)})
		}
	}
	return p
}
