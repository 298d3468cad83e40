//lint:file-ignore SA1019 This file tests the deprecated names.

package client_test

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// A program written for the released API works unchanged.
func TestDeprecatedCallsStillWork(t *testing.T) {
	ctx, c := t.Context(), dialDaemon(t)
	check := func(what string, ok bool, err error) {
		t.Helper()
		if err != nil || !ok {
			t.Fatalf("%s: expected result %v, error %v", what, ok, err)
		}
	}
	topic, err := c.CreateTopic(ctx, "orders", client.TopicConfig{Type: "log", Settings: map[string]string{"key-index": "true"}})
	check("CreateTopic", topic.Name == "orders", err)
	topic, err = c.AlterTopic(ctx, "orders", map[string]string{"max-ranges": "7"})
	check("AlterTopic", topic.Settings["max-ranges"] == "7", err)
	version, err := c.Append(ctx, "orders", []record.Record{{Key: []byte("ada")}}, client.PutOption(client.IfAbsent()))
	check("Append", version != "", err)
	check("SplitTopic", true, c.SplitTopic(ctx, "orders", nil))
	check("RestripeTopic", true, c.RestripeTopic(ctx, "orders"))
	var d client.Description
	d, err = c.DescribeTopic(ctx, "orders")
	check("DescribeTopic", len(d.Ranges) > 1 && d.Records() == 1, err)

	m, err := c.Join(ctx, "orders", "billing")
	check("Join", true, err)
	recs, err := m.Poll(ctx)
	check("Poll", len(recs) == 1 && m.ID(0) != "", err)
	var r *client.Reading
	r, err = c.Read(ctx, "orders", client.Start())
	check("Read", true, err)
	for _, err := range r.All() {
		check("Reading.ID", r.ID() == m.ID(0), err)
	}
	check("Close", true, m.Close())
	cursor, err := c.ResetGroup(ctx, "orders", "billing", client.End())
	check("ResetGroup", cursor != "", err)
	var group client.GroupInfo
	group, err = c.DescribeGroup(ctx, "orders", "billing")
	check("DescribeGroup", group.Lag.Records == 0, err)
	check("DeleteGroup", true, c.DeleteGroup(ctx, "orders", "billing"))
	groups, err := client.Collect(c.Groups(ctx, "orders"))
	check("Groups", len(groups) == 0, err)
	settings, err := c.Queue("orders", "packers").Set(ctx, map[string]string{"order": "key"})
	check("Queue.Set", settings["order"] == "key", err)
	queues, err := client.Collect(c.Queues(ctx, "orders"))
	check("Queues", slices.Equal(queues, []string{"packers"}), err)

	authRequired, err := c.CreateTenant(ctx, "acme", nil)
	check("CreateTenant", !authRequired, err)
	authRequired, err = c.SetTenantQuota(ctx, "acme", client.Quota{"topics": 3})
	check("SetTenantQuota", !authRequired, err)
	tenants, err := c.ListTenants(ctx)
	check("ListTenants", len(tenants) > 0 && tenants[0].Quota["topics"] == 3, err)
	url, authRequired, err := c.Grant(ctx, client.Access{Name: "shop", Allow: []string{"read:orders"}}, 0)
	check("Grant", url != "" && !authRequired, err)
	authRequired, err = c.SetQuota(ctx, "shop", client.Quota{"connections": 2})
	check("SetQuota", !authRequired, err)
	identities, err := c.ListAccess(ctx)
	check("ListAccess", slices.ContainsFunc(identities, func(a client.Access) bool { return a.Quota["connections"] == 2 }), err)

	check("DeleteTopic", true, c.DeleteTopic(ctx, "orders"))
	_, err = c.DescribeTopic(ctx, "orders")
	check("DescribeTopic after DeleteTopic", status.CodeOf(err) == status.TopicNotFound, nil)
}
