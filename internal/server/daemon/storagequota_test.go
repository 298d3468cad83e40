//go:build ci

package daemon

import (
	"strconv"
	"strings"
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

func TestReachedQuotaIsReportedByStatusAndWhy(t *testing.T) {
	t.Parallel()
	ctx, admin := t.Context(), administrator(t)
	shop, other := admin.tenant("shop", client.Quota{"storage": 1024}), admin.tenant("other", client.Quota{"storage": 1 << 20})
	for _, u := range []*user{shop, other} {
		create(t, u.Client, "t", "log")
		must(t, u.produce("t", 2000))
		_, err := u.Queue("t", "q").Claim(ctx, 1)
		must(t, err)
		_, err = u.Group("t", "g").Reset(ctx, client.FromStart())
		must(t, err)
		_, err = u.Group("t", "g").Join(ctx)
		must(t, err)
	}
	s, err := admin.Admin().ClusterStatus(ctx)
	if p := s.Problems; err != nil || len(p) != 1 || !p[0].Critical || !strings.Contains(p[0].Remedy, "`quire tenant set shop storage=1MiB`") {
		t.Errorf("the status has the problems %+v, %v", p, err)
	}
	causes := func(u *user, topic string) string {
		q, err := u.Queue(topic, "q").Why(ctx)
		must(t, err)
		g, err := u.Group(topic, "g").Why(ctx)
		must(t, err)
		return q.Cause + " " + g.Cause
	}
	const full, healthy = "storage_quota storage_quota", "held_by_consumers nothing_wrong"
	for i, c := range [][2]string{{causes(shop, "t"), full}, {causes(admin, "shop/default/t"), full}, {causes(other, "t"), healthy}} {
		if c[0] != c[1] {
			t.Errorf("diagnosis %d is %s, want %s", i, c[0], c[1])
		}
	}
	for _, reader := range []string{"queue=q", "group=g"} {
		if body, _ := shop.http(200, "GET", "/v1/topics/t/why?"+reader, ""); !strings.Contains(body, "tenant shop has reached its quota") {
			t.Errorf("%s over HTTP: %s", reader, body)
		}
	}
	_, err = admin.Admin().SetTenantQuota(ctx, "shop", client.Quota{"storage": 1 << 20})
	must(t, err)
	if s, err := admin.Admin().ClusterStatus(ctx); err != nil || len(s.Problems) > 0 {
		t.Errorf("after the remedy, the status has the problems %+v, %v", s.Problems, err)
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
