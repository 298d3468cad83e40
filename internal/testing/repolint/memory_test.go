package repolint

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/membudget"
)

func TestSizingPageListsMemoryShares(t *testing.T) {
	descriptions := map[string]string{
		"key_index":        "key indexes of leaders and followers | new keys get `limit_reached`",
		"deduplication":    "[message IDs, uploads and producers](../use/idempotency.md#capacity) | the largest topics drop their oldest IDs",
		"values":           "cached values of cache topics | the oldest are evicted",
		"tail":             "the batches of the last 2 to 4 s | the oldest are evicted",
		"positions":        "position index of logs with `key-index`, 2 bytes per record; in up to a quarter, the record times that Kafka seeks have read, 16 bytes per MiB | the least recently used are evicted",
		"shared_reads":     "batches that the members of a group share | the oldest are evicted",
		"read_ahead":       "prefetched records of queues | queues read on demand",
		"history":          "the last hour of groups and queues, 8 KiB each | further ones are recorded once they are viewed",
		"compaction":       "the keys of a pass over a compacted partition, 64 bytes each; four times as much with the Kafka port | more passes are needed",
		"connections":      fmt.Sprintf("%d KiB for each connection to any port | new connections are rejected", membudget.ConnectionBytes>>10),
		"native_requests":  "incoming batches | the broker stops reading",
		"native_responses": "outgoing responses | reads wait",
		"http":             "request bodies and responses | requests wait 10 s, then get `overloaded`",
		"redis":            "large commands, pipelines and replies | commands are rejected",
		"redis_streams":    "loaded Redis streams | idle streams are evicted",
	}
	var columns [][]membudget.Share
	for _, total := range []int64{256 << 20, 1 << 30, 4 << 30, 16 << 30} {
		shares, err := membudget.Divide(total, membudget.Servers{HTTP: true, Redis: true})
		if err != nil {
			t.Fatal(err)
		}
		columns = append(columns, shares.List())
	}
	var b strings.Builder
	b.WriteString("| share | holds | when it is full | 256 MiB | 1 GiB | 4 GiB | 16 GiB |\n|---|---|---|---|---|---|---|\n")
	for _, share := range columns[0] {
		if descriptions[share.Name] == "" {
			t.Errorf("the share %s has no description", share.Name)
		}
		fmt.Fprintf(&b, "| `%s` | %s |", share.Name, descriptions[share.Name])
		for _, column := range columns {
			i := slices.IndexFunc(column, func(s membudget.Share) bool { return s.Name == share.Name })
			fmt.Fprintf(&b, " %d |", column[i].Bytes>>20)
		}
		b.WriteString("\n")
	}
	checkTable(t, "docs/operate/sizing.md", "shares", b.String())
}
