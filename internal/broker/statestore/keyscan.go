package statestore

import (
	"context"

	"github.com/quirelog/quire/internal/broker/kv"
)

// ScanKeys returns a page of the keys with a prefix, without reading their values. It includes keys that hold
// only a reservation. It also returns the position at which the following page starts, which is nil
// after the last page.
func (s *Store) ScanKeys(ctx context.Context, prefix, after []byte) (keys [][]byte, next []byte, err error) {
	page, err := s.keys.Page(ctx, kv.KeyScan{Prefix: prefix, After: after, KeysOnly: true})
	for i := range page.Items {
		keys = append(keys, page.Items[i].Key)
	}
	return keys, page.Next, err
}

// ScanSizes is like ScanKeys, but returns up to limit keys with their sizes and expiry times.
func (s *Store) ScanSizes(ctx context.Context, prefix, after []byte, limit int) (kv.KeyPage, error) {
	return s.keys.Page(ctx, kv.KeyScan{Prefix: prefix, After: after, Limit: limit, KeysOnly: true})
}
