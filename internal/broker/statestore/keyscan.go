package statestore

import (
	"context"

	"github.com/quirelog/quire/internal/broker/kv"
)

// ScanKeys returns a page of the keys with a prefix, including reserved keys, without reading their values. next is
// the after argument for the following page, and is nil after the last.
func (s *Store) ScanKeys(ctx context.Context, prefix, after []byte) (keys [][]byte, next []byte, err error) {
	page, err := s.keys.Page(ctx, kv.KeyScan{Prefix: prefix, After: after, KeysOnly: true})
	for i := range page.Items {
		keys = append(keys, page.Items[i].Key)
	}
	return keys, page.Next, err
}
