package httpfront_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

func TestResponseNamesCoordinator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 2)
		send := func(method, url, node string) *http.Response {
			req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Quire-Node", node)
			resp, err := c.client.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			return resp
		}
		const claim = "/v1/topics/jobs/queues/q/claim"
		c.do(0, "PUT", "/v1/topics/jobs", "")
		var named []string
		for i, url := range c.urls {
			c.do(i, "POST", claim, "")
			named = append(named, send("POST", url+claim, "").Header.Get("Quire-Coordinator"))
		}
		home := slices.Index(named, "local")
		if home < 0 {
			t.Fatalf("no node is the coordinator: %q", named)
		}
		id := send("GET", c.urls[home]+"/healthz", "").Header.Get("Quire-Node")
		if want := id + "@" + strings.TrimPrefix(c.urls[home], "http://"); named[1-home] != want {
			t.Errorf("the other node names %q, want %q", named[1-home], want)
		}
		if right, wrong := send("POST", c.urls[home]+claim, id), send("POST", c.urls[1-home]+claim, id); right.StatusCode != 200 || wrong.StatusCode != 503 {
			t.Errorf("a request for the coordinator got %s there, and %s at the other node", right.Status, wrong.Status)
		}
	})
}
