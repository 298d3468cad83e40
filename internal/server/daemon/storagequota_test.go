package daemon

import (
	"strconv"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func TestDeadLettersCountTowardsStorageQuota(t *testing.T) {
	t.Parallel()
	const size = 100_000
	admin, limit := administrator(t), client.Quota{"storage": 2.5 * size}
	admin.tenant("beta", nil)
	for _, u := range []*user{
		admin.tenant("acme", limit),
		admin.identity(client.Access{Name: "shop", Tenant: "beta", Allow: []string{"write,share,manage:*"}, Quota: limit}),
	} {
		create(t, u.Client, "t", "log")
		must(t, u.produce("t", size))
		var queue *client.Queue
		for i := range 3 {
			queue = u.Queue("t", strconv.Itoa(i))
			jobs, err := queue.Claim(t.Context(), 1)
			must(t, err)
			must(t, jobs[0].Reject(t.Context(), "poison"))
			for _, err := range queue.DeadLetters(t.Context()) { // waits for the dead letter
				must(t, err)
			}
		}
		if d, err := queue.Describe(t.Context()); err != nil || d.Dead != 0 || d.OverQuota != 1 {
			t.Errorf("the third queue: %+v, %v", d, err)
		}
		for tenant, err := range u.Admin().Tenants(t.Context()) {
			if err != nil || tenant.StoredBytes/size != 3 {
				t.Errorf("got %+v, %v; want the record and two dead letters", tenant, err)
			}
		}
		if err := u.produce("t", 1); status.CodeOf(err) != status.Quota {
			t.Errorf("append beyond the quota: %v", err)
		}
		must(t, u.Queue("t", "0").Delete(t.Context()))
		eventually(t, func() bool {
			d, err := queue.Describe(t.Context())
			return err == nil && d.Dead == 1
		})
	}
}

func TestCommitMustFitStorageQuota(t *testing.T) {
	t.Parallel()
	acme := administrator(t).tenant("acme", client.Quota{"storage": 100_000})
	create(t, acme.Client, "t", "log")
	commit := func(id string, records int) error {
		var tx client.Tx
		for range records {
			tx.Append("t", record.Record{Value: make([]byte, 40_000)})
		}
		_, err := acme.Commit(t.Context(), &tx, id)
		return err
	}
	if err := commit("large", 3); status.CodeOf(err) != status.Quota {
		t.Errorf("a transaction larger than the quota: got %v", err)
	}
	must(t, commit("small", 2))
}
