package coordinator

import (
	"context"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
)

// pageIterator scans the keys with a prefix in an internal cache. The broker reads all values of a page before
// it truncates the page to its size limit, so the iterator starts with a small page and sizes later ones by the
// values seen.
type pageIterator struct {
	store  *statestore.Store
	prefix []byte
	// after is the key after which the next page starts. It is nil at the start and at the end of the scan.
	after    []byte
	pageSize int
}

const (
	firstPageKeys, maxPageKeys = 16, 10_000
	pageBytes                  = 4 << 20
)

// pageLimit returns the number of entries in a page of a listing, given the limit in the request.
func pageLimit(requested uint32) int {
	const byDefault, most = 100, 1000
	if requested == 0 {
		return byDefault
	}
	return int(min(requested, most))
}

// next returns the next page and reports whether more pages follow. The page has no more than the given number
// of keys, and may be empty.
func (p *pageIterator) next(ctx context.Context, most int) (items []kv.KeyValue, more bool, err error) {
	if p.pageSize == 0 {
		p.pageSize = firstPageKeys
	}
	page, err := p.store.Scan(ctx, p.prefix, p.after, min(p.pageSize, most))
	if err != nil {
		return nil, false, err
	}
	size := 0
	for i := range page.Items {
		size += len(page.Items[i].Value)
	}
	if n := len(page.Items); n > 0 {
		p.pageSize = max(min(4*p.pageSize, pageBytes/(size/n+1)), 1)
	}
	p.after = page.Next
	return page.Items, page.Next != nil, nil
}

// scanStore calls f for each key of a store that has the given prefix.
func scanStore(ctx context.Context, store *statestore.Store, prefix []byte, f func(*kv.KeyValue) error) error {
	list := pageIterator{store: store, prefix: prefix}
	for {
		items, more, err := list.next(ctx, maxPageKeys)
		for i := 0; err == nil && i < len(items); i++ {
			err = f(&items[i])
		}
		if err != nil || !more {
			return err
		}
	}
}
