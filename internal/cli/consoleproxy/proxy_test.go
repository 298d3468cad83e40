package consoleproxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// startProxy returns the URL, up to the key, of a proxy for brokers with the given handlers. A nil handler is a broker that
// has stopped.
func startProxy(t *testing.T, handlers ...http.HandlerFunc) string {
	cfg := Config{Login: func(context.Context) (string, error) { return "ann.secret", nil }}
	var stopped []*httptest.Server
	for _, h := range handlers {
		broker := httptest.NewTLSServer(h)
		t.Cleanup(broker.Close)
		cfg.Brokers = append(cfg.Brokers, broker.Listener.Addr().String())
		if cfg.TLS = broker.Client().Transport.(*http.Transport).TLSClientConfig; h == nil {
			stopped = append(stopped, broker)
		}
	}
	p := New(cfg)
	t.Cleanup(p.Close)
	local := httptest.NewServer(p)
	t.Cleanup(local.Close)
	for _, broker := range stopped {
		broker.Close()
	}
	return local.URL + strings.TrimSuffix(p.Path(), "/console/")
}

func send(t *testing.T, method, url, body string, headers ...string) *http.Response {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	return resp
}

func textOf(resp *http.Response) string {
	body, _ := io.ReadAll(resp.Body)
	return fmt.Sprintf("%d %s", resp.StatusCode, body)
}

func echo(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	fmt.Fprintf(w, "%s|%s|%s|%s", r.RequestURI, r.Header.Get("Authorization"), r.Header.Get("Cookie"), body)
}

func TestProxyRequiresKey(t *testing.T) {
	url := startProxy(t, echo)
	root := url[:strings.LastIndexByte(url, '/')]
	for target, want := range map[string]string{
		url + "/console/":                     "200 /console/|||",
		url + "/v1/topics/t/keys/a%2Fb?max=1": "200 /v1/topics/t/keys/a%2Fb?max=1|Bearer ann.secret||",
		url + "/debug/pprof/":                 "404 ",
		url + "x/v1/topics":                   "403 ",
		root + "/v1/topics":                   "403 ",
	} {
		if got := textOf(send(t, "GET", target, "", "Cookie", "other=1")); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", target, got, want)
		}
	}
	if resp := send(t, "POST", url+"/v1/topics/t/records", "x", "Sec-Fetch-Site", "same-site"); resp.StatusCode != http.StatusForbidden {
		t.Errorf("request from another page: got %s", textOf(resp))
	}
}

func TestProxySkipsStoppedBroker(t *testing.T) {
	url := startProxy(t, nil, echo)
	if got, want := textOf(send(t, "POST", url+"/v1/x", "value")), "200 /v1/x|Bearer ann.secret||value"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := textOf(send(t, "POST", startProxy(t, nil)+"/v1/x", "")); !strings.HasPrefix(got, "503 ") || !strings.Contains(got, `"outcome":"none"`) {
		t.Errorf("without any broker: got %s", got)
	}
}

func TestProxyRepeatsOnlyReadsAfterLostResponse(t *testing.T) {
	var served atomic.Int32
	crash := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	count := func(http.ResponseWriter, *http.Request) { served.Add(1) }
	url := startProxy(t, crash, count)
	if got := textOf(send(t, "POST", url+"/v1/x", "")); !strings.Contains(got, `"outcome":"unknown"`) || served.Load() != 0 {
		t.Errorf("write: got %s, and the second broker served %d requests", got, served.Load())
	}
	if got := textOf(send(t, "POST", url+"/v1/x", "")); got != "200 " {
		t.Errorf("next write: got %s", got)
	}
	if got := textOf(send(t, "GET", startProxy(t, crash, count)+"/v1/x", "")); got != "200 " {
		t.Errorf("read: got %s", got)
	}
}

func TestProxyStreamsEvents(t *testing.T) {
	url := startProxy(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "first")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	if line, err := bufio.NewReader(send(t, "GET", url+"/v1/events", "").Body).ReadString('\n'); line != "first\n" {
		t.Errorf("got %q, %v", line, err)
	}
}
