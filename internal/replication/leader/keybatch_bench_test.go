package leader

import (
	"fmt"
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// BenchmarkKeyOps measures an append of key operations from its submission to its completion.
func BenchmarkKeyOps(b *testing.B) {
	for name, w := range map[string]KeyWrite{"put": {Value: []byte("value")}, "increment": {Change: KeyIncrement, Delta: 1}} {
		for _, n := range []int{1, 64} {
			b.Run(fmt.Sprint(name, "/", n), func(b *testing.B) {
				r, env := serve(b, catalog.Cache)
				ops := make([]KeyWrite, n)
				for i := range ops {
					ops[i] = w
					ops[i].Key = fmt.Append(nil, "key", i)
				}
				b.ReportAllocs()
				for b.Loop() {
					if err := r.Append(KeyAppendOf(ops, nil, env.Elapsed(), func(Result, error) {})); err != nil {
						b.Fatal(err)
					}
					RecycleCompletions(env.settle(r, quorum.Committed))
					env.batches = env.batches[:0]
				}
			})
		}
	}
}
