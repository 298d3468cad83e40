//go:build ci

package daemon

import (
	"fmt"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

func TestTenantRegainsQuotaByDeletingKeys(t *testing.T) {
	t.Parallel()
	const size = 100_000
	u := administrator(t).tenant("acme", client.Quota{"storage": 5 * size})
	create(t, u.Client, "c", "cache")
	cache, keys := u.Cache("c"), 0
	put := func() error {
		_, err := cache.Put(t.Context(), fmt.Append(nil, keys), make([]byte, size))
		return err
	}
	for ; keys < 20 && put() == nil; keys++ {
	}
	if err := put(); status.CodeOf(err) != status.Quota {
		t.Fatalf("put %d: %v", keys, err)
	}
	for key := range keys / 2 {
		must(t, cache.Delete(t.Context(), fmt.Append(nil, key)))
	}
	must(t, u.Admin().CompactTopic(t.Context(), "c"))
	eventually(t, func() bool { return put() == nil })
}
