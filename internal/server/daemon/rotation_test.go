//go:build ci

package daemon

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func TestSecretIsReplacedUnderLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startTrio(t)
		admin := c.client(c.n1, "")
		create(t, admin, "orders", "log")
		stop := c.load(c.client(c.n2, ""), 5*time.Second)
		c.wantRejected(admin, client.RetireSecret, false, "no node has a new secret")

		c.stop(c.n3)
		c.n1.setFiles(oldSecret, newSecret)
		c.wantProblem(admin, "secret_rotation", "is missing on n2")
		c.n2.setFiles(oldSecret, newSecret+" with a typo")
		c.wantRejected(admin, client.RetireSecret, true, "is missing on n2")
		c.n2.setFiles(newSecret, "") // moved into place too early
		c.wantRejected(admin, client.RetireSecret, false, "cannot check the secret of n3")
		c.wantRejected(admin, client.StartCA, false, "quire cluster secret retire")
		must(t, c.start(c.n3))
		c.wantRejected(admin, client.RetireSecret, false, "is missing on n3")
		c.n3.setFiles(oldSecret, newSecret)
		c.wantProblem(admin, "secret_rotation", "quire cluster secret retire")
		acknowledged := stop()

		stop = c.load(c.client(c.n2, ""), 0) // a connection that is closed and dialed again would take time
		c.step(admin, client.RetireSecret, false)
		c.step(admin, client.RetireSecret, false)
		c.wantProblem(admin, "secret_rotation", "n1, n3 has a retired secret")
		virtual.Sleep(time.Second)
		c.wantRecords(admin, acknowledged+stop())

		c.stop(c.n3)
		c.n3.setFiles(oldSecret, "")
		if err := c.start(c.n3); status.CodeOf(err) != status.Unauthorized {
			t.Fatalf("a start with the retired secret ended with %v", err)
		}
		c.n3.setFiles(oldSecret, newSecret)
		must(t, c.start(c.n3))
		c.n1.setFiles(newSecret, "")
		c.n3.setFiles(newSecret, oldSecret)
		c.wantRejected(admin, client.RetireSecret, false, "retired before")
		c.n3.setFiles(newSecret, "")
		c.wantProblem(admin, "secret_rotation", "")
	})
}

func TestRetiredSecretIsRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startTrio(t)
		admin := c.client(c.n1, "")
		create(t, admin, "orders", "log")
		stop := c.load(c.client(c.n2, ""), 5*time.Second)
		c.stop(c.n3)
		virtual.Sleep(3 * time.Second)
		c.n1.setFiles(oldSecret, newSecret)
		c.n2.setFiles(oldSecret, newSecret)
		c.step(admin, client.RetireSecret, true)
		acknowledged := stop()
		if err := c.start(c.n3); status.CodeOf(err) != status.Unauthorized {
			t.Fatalf("a node that has missed the step must exit because of its secret, got %v", err)
		}
		if s, err := admin.Admin().ClusterStatus(t.Context()); err != nil || !strings.Contains(fmt.Sprint(s.Problems), "the current secret") {
			t.Errorf("the status does not name the secret: %v, %v", s.Problems, err)
		}
		c.n3.setFiles(oldSecret, newSecret)
		must(t, c.start(c.n3))
		c.wantRecords(c.client(c.n3, ""), acknowledged)
	})
}

func TestAuthorityIsReplacedUnderLoad(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startTrio(t)
		admin, app := c.client(c.n1, ""), c.client(c.n2, "")
		create(t, admin, "orders", "log")
		stop := c.load(app, 5*time.Second)
		c.wantRejected(admin, client.SwitchCA, false, "quire cluster ca start")

		c.stop(c.n3) // it misses the start and the switch
		virtual.Sleep(3 * time.Second)
		pin := c.step(admin, client.StartCA, false).NextPin
		c.wantProblem(admin, "ca_rotation", "quire cluster ca switch")
		c.wantRejected(admin, client.FinishCA, true, "quire cluster ca switch")
		if again := c.step(admin, client.StartCA, false).NextPin; again != pin {
			t.Errorf("a repeated start has changed the pin")
		}
		c.step(admin, client.SwitchCA, false)
		must(t, c.start(c.n3))
		c.wantRejected(admin, client.FinishCA, true, "would lock you out")
		must(t, admin.Close())
		admin = c.client(c.n3, pin)
		c.wantRejected(admin, client.FinishCA, false, "admin at 127.0.0.1:")
		c.wantRejected(admin, client.FinishCA, false, ` ("`) // the program's name

		// The application is restarted with the new pin.
		stopUpdated := c.load(c.client(c.n2, pin), 5*time.Second)
		acknowledged := stop()
		must(t, app.Close())
		c.stop(c.n1) // it misses the finish
		virtual.Sleep(3 * time.Second)
		if r := c.step(admin, client.FinishCA, false); r.Pin != pin || r.CAStage != "stable" {
			t.Errorf("after the finish: %+v", r)
		}
		must(t, c.start(c.n1))
		c.wantProblem(admin, "ca_rotation", "")
		c.wantRecords(c.client(c.n1, pin), acknowledged+stopUpdated())
		for _, m := range []*member{c.n1, c.n2, c.n3} {
			if _, err := c.dial(m, ""); status.CodeOf(err) != status.Untrusted {
				t.Errorf("the old pin on %s: %v", m.name, err)
			}
		}
	})
}

func TestReadTokensAndCookiesEndWithTheirAuthority(t *testing.T) {
	t.Parallel()
	b, ctx := startHTTPSBroker(t), t.Context()
	create(t, b.admin, "orders", "log")
	login := b.login("shop", "read:orders")
	const scope, path = `{"topics":["orders"]}`, "/v1/topics/orders/records?from=start&access_token="
	early, cookie := b.readToken(login, scope), cookieHeaders(b.logIn(login))
	_, err := b.admin.Admin().Rotate(ctx, client.StartCA, client.RotateOptions{})
	must(t, err)
	r, err := b.admin.Admin().Rotate(ctx, client.SwitchCA, client.RotateOptions{})
	must(t, err)

	b.http.Transport.(*http.Transport).TLSClientConfig = &tls.Config{InsecureSkipVerify: true, VerifyConnection: tlsconf.Trust(r.NextPin, time.Now).VerifyConnection}
	late := b.readToken(login, scope)
	b.expect(200, "", "GET", path+early, "")
	b.expect(200, "", "GET", "/v1/topics", "", cookie...)
	stream := b.send("", "GET", path+early, nil, "Accept", "text/event-stream")

	granted, err := b.admin.Admin().Grant(ctx, client.Access{Name: "admin"}, 0) // with the new pin
	must(t, err)
	_, err = dial(t, granted.URL).Admin().Rotate(ctx, client.FinishCA, client.RotateOptions{Force: true})
	must(t, err)
	if _, _ = io.Copy(io.Discard, stream.Body); stream.StatusCode != 200 { // returns once the stream has ended
		t.Errorf("the stream had the status %d", stream.StatusCode)
	}
	b.expect(200, "", "GET", path+late, "")
	b.expect(401, "", "GET", path+early, "")
	b.expect(401, "", "GET", "/v1/topics", "", cookie...)
}
