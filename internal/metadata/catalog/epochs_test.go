package catalog

import "testing"

// Key versions and queue receipts contain an epoch. A topic recreated under the same name must not reuse the
// epochs of the deleted one.
func TestRecreatedTopicGetsNewEpochs(t *testing.T) {
	s := New()
	seen := map[uint64]bool{}
	for i := range byte(20) {
		create := createOrders(identity(i + 1))
		create.OwnEpochs, create.Deletions = true, s.Deletions()
		res := apply(t, s, create)
		epoch := uint64(res.Topic.Ranges[0].Epoch)
		if seen[epoch>>16] || res.Opened.Epoch != res.Topic.Ranges[0].Epoch {
			t.Fatalf("topic epoch %d, segment epoch %d: want them equal and disjoint from other topics' epochs", epoch, res.Opened.Epoch)
		}
		seen[epoch>>16] = true
		apply(t, s, DeleteTopic{Topic: create.ID})
	}
}
