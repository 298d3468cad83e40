//go:build ci

package daemon

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/buildinfo"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// exchange sends text on a new connection, and reads until a line has the given prefix.
func exchange(t *testing.T, addr, text, last string) net.Conn {
	t.Helper()
	nc, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
	must(t, err)
	t.Cleanup(func() { _ = nc.Close() })
	_, err = io.WriteString(nc, text)
	must(t, err)
	for lines := bufio.NewScanner(nc); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), last) {
			return nc
		}
	}
	t.Fatalf("no reply %q to %q", last, text)
	return nil
}

func getBody(t *testing.T, r *running, path string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+r.http+path, nil)
	must(t, err)
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(t, err)
	return string(body)
}

func TestOperatorSeesClientsAndProblemsOfAllNodes(t *testing.T) {
	t.Parallel()
	port, err := devcluster.FreePort(1)
	must(t, err)
	nodes := make([]*running, 3)
	for i := range nodes {
		cfg := config(faultfs.New(faultfs.Config{}))
		cfg.Redis = "127.0.0.1:0"
		cfg.Cluster = &ClusterConfig{Name: fmt.Sprint("n", i+1), Peer: fmt.Sprint("127.0.0.1:", port+i), Secret: []byte("a secret of the tests")}
		if i > 0 {
			cfg.Cluster.Join = []string{fmt.Sprint("127.0.0.1:", port)}
		}
		nodes[i] = run(t, cfg)
	}
	ctx, operator := t.Context(), nodes[0].client(t)
	admin := operator.Admin()
	eventually(t, func() bool {
		s, err := admin.ClusterStatus(ctx)
		isLearner := func(n client.Node) bool { return n.Role != "voter" && n.Role != "leader" }
		return err == nil && len(s.Usage) == 3 && len(s.Problems) == 0 && !slices.ContainsFunc(s.Nodes, isLearner)
	})
	create(t, operator, "orders", "log")
	producer, err := client.Dial(ctx, nodes[1].native, client.WithName("billing"))
	must(t, err)
	defer producer.Close()
	_, err = producer.Produce(ctx, "orders", record.Record{Value: []byte("x")})
	must(t, err)
	web := exchange(t, nodes[2].http, "GET /v1/topics/orders/records HTTP/1.1\r\nHost: localhost\r\nUser-Agent: curl/8\r\n\r\n", "HTTP/1.1 200")
	var redis net.Conn
	eventually(t, func() bool { // until the node has created the Redis topics
		if redis != nil {
			_ = redis.Close()
		}
		redis = exchange(t, nodes[2].redis, "CLIENT SETNAME jobs\r\nCLIENT SETINFO lib-name py\r\nCLIENT SETINFO lib-ver 5\r\nSET k v\r\nPING\r\n", "+PONG")
		page, err := admin.Connections(ctx, client.ConnectionQuery{Protocol: "redis"})
		return err == nil && len(page.Connections) == 1 && len(page.Connections[0].Writes) > 0 && page.Connections[0].Name != ""
	})

	var all []client.Connection
	for query := (client.ConnectionQuery{Limit: 1}); len(all) == 0 || query.Cursor != ""; {
		page, err := admin.Connections(ctx, query)
		must(t, err)
		all, query.Cursor = append(all, page.Connections...), page.Next
	}
	var got []string
	for _, c := range all {
		library := strings.TrimSuffix(c.Library, buildinfo.Version())
		got = append(got, fmt.Sprint(c.Node, " ", c.Protocol, " ", c.Name, " ", library, " ", c.Reads, c.Writes))
	}
	if want := []string{
		"n1 native quire-go quire-go/ [] []", "n2 native billing quire-go/ [] [orders]", "n3 http  curl/8 [orders] []", "n3 redis jobs py/5 [] [redis]",
	}; !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	if body := getBody(t, nodes[0], "/v1/cluster/clients?topic=orders&protocol=native"); decode[view.Client](t, body).ID != all[1].ID {
		t.Errorf("filtered list over HTTP: %s", body)
	}

	for _, c := range all[1:] {
		must(t, admin.CloseConnection(ctx, c.ID))
	}
	for _, nc := range []net.Conn{web, redis} {
		_, _ = io.Copy(io.Discard, nc) // returns once the broker has closed the connection
	}
	for _, c := range all[1:] {
		eventually(t, func() bool { return status.CodeOf(admin.CloseConnection(ctx, c.ID)) == status.InvalidArgument })
	}
	_, err = producer.Produce(ctx, "orders", record.Record{Value: []byte("after reconnecting")})
	must(t, err)

	if d := decode[struct{ Cause string }](t, getBody(t, nodes[2], "/v1/topics/orders/why?key=nobody")); d.Cause != "filtered_out" {
		t.Errorf("why over HTTP: got %s", d.Cause)
	}
	reports := func(kind string, responding int) func() bool {
		return func() bool {
			s := decode[struct {
				Problems []view.Problem
				Usage    []view.NodeUsage
			}](t, getBody(t, nodes[0], "/v1/cluster"))
			return len(s.Usage) == responding && slices.ContainsFunc(s.Problems, func(p view.Problem) bool { return p.Kind == kind })
		}
	}
	nodes[2].stop()
	must(t, nodes[2].end(t))
	eventually(t, reports("node_dead", 2))
	if page, err := admin.Connections(ctx, client.ConnectionQuery{}); err != nil || len(page.Unreachable) != 1 || page.Unreachable["n3"] == "" {
		t.Errorf("with a dead node: got %+v, %v", page, err)
	}
	nodes[1].stop()
	eventually(t, reports("no_quorum", 1))
}

func TestConnectionRecordsLimitedNumberOfTopics(t *testing.T) {
	t.Parallel()
	c := start(t, faultfs.New(faultfs.Config{})).client(t)
	for i := range 20 {
		_, _ = c.Fetch(t.Context(), fmt.Sprint("missing-", i), client.FromStart()) // an attempt counts as well
	}
	page, err := c.Admin().Connections(t.Context(), client.ConnectionQuery{Topic: "missing-0"})
	if err != nil || len(page.Connections) != 1 || len(page.Connections[0].Reads) != 16 || !page.Connections[0].MoreTopics {
		t.Errorf("got %+v, %v", page, err)
	}
}

func TestConsoleAcceptsAdvertisedHostName(t *testing.T) {
	t.Parallel()
	cfg := config(faultfs.New(faultfs.Config{}))
	cfg.Advertise = "broker.test"
	r := run(t, cfg)
	exchange(t, r.http, "GET /console/ HTTP/1.0\r\nHost: broker.test:4680\r\n\r\n", "HTTP/1.0 200")
	exchange(t, r.http, "GET /console/ HTTP/1.0\r\nHost: other.test:4680\r\n\r\n", "HTTP/1.0 403")
}
