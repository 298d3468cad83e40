package statestore

import (
	"context"

	"github.com/quirelog/quire/internal/broker/kv"
)

// Scanner lists keys with their values; see Store.Scan.
type Scanner interface {
	Scan(ctx context.Context, prefix, after []byte, limit int) (kv.KeyPage, error)
}

// Pages scans the keys with a prefix in an internal cache. The broker reads all values of a page before
// it truncates the page to its size limit, so the iterator starts with a small page and sizes later ones by the
// values seen.
type Pages struct {
	Store  Scanner
	Prefix []byte
	// After is the key after which the next page starts. It is nil at the start and at the end of the scan.
	After    []byte
	pageSize int
}

const (
	firstPageKeys = 16
	// MaxPageKeys and PageBytes limit the number of keys in a page, and the expected size of their values.
	MaxPageKeys = 10_000
	PageBytes   = 4 << 20
)

// Next returns the next page and reports whether more pages follow. The page has no more than the given number
// of keys, and may be empty.
func (p *Pages) Next(ctx context.Context, most int) (items []kv.KeyValue, more bool, err error) {
	if p.pageSize == 0 {
		p.pageSize = firstPageKeys
	}
	page, err := p.Store.Scan(ctx, p.Prefix, p.After, min(p.pageSize, most))
	if err != nil {
		return nil, false, err
	}
	size := 0
	for i := range page.Items {
		size += len(page.Items[i].Value)
	}
	if n := len(page.Items); n > 0 {
		p.pageSize = max(min(4*p.pageSize, PageBytes/(size/n+1)), 1)
	}
	p.After = page.Next
	return page.Items, page.Next != nil, nil
}

// Each calls f for each key that has the given prefix.
func (s *Store) Each(ctx context.Context, prefix []byte, f func(*kv.KeyValue) error) error {
	list := Pages{Store: s, Prefix: prefix}
	for {
		items, more, err := list.Next(ctx, MaxPageKeys)
		for i := 0; err == nil && i < len(items); i++ {
			err = f(&items[i])
		}
		if err != nil || !more {
			return err
		}
	}
}
