package kafka_test

import (
	"context"
	"errors"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/auth/oidc"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// securedBroker requires a login.
type securedBroker struct {
	testBroker
	guard *authz.Guard
}

const bearerLifetime = 2 * time.Minute

// fakeProvider accepts the token ey.NAME.x, which expires bearerLifetime later.
type fakeProvider struct{}

func (fakeProvider) Verify(_ context.Context, token string) (string, time.Time, error) {
	return strings.Split(token, ".")[1], time.Now().Add(bearerLifetime + oidc.MaxClockSkew), nil
}

func startSecured(t *testing.T) *securedBroker {
	b := &securedBroker{testBroker: *startBroker(t)}
	b.network, b.guard = pipenet.New(), authz.New(authz.Config{
		Catalog: b.node.Access, Tenants: b.node.Tenants, Clock: time.Now, Log: slog.New(slog.DiscardHandler),
		Certificates: tlsconf.NewCertificates(time.Now), AuthRequired: true, Provider: fakeProvider{},
	})
	t.Cleanup(b.guard.Close)
	b.serve(kafka.Config{Address: address, Service: api.New(api.Config{Backend: api.NodeBackend(b.node), Guard: b.guard, Authenticate: b.guard.Login})})
	return b
}

// access changes the identities, and returns the new token if there is one.
func (b *securedBroker) access(q *quirev1.AccessRequest) string {
	res, err := b.guard.HandleAccess(b.t.Context(), nil, q)
	check(b.t, err)
	return strings.TrimPrefix(res.Login, q.Name+".")
}

func (b *securedBroker) grant(q *quirev1.AccessRequest) string {
	q.Action, q.Allow = quirev1.AccessRequest_ACTION_CREATE, []string{"read:t"}
	return b.access(q)
}

func (c rawConn) handshake(mechanism string) int16 {
	return roundTrip[*kmsg.SASLHandshakeResponse](c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism}).ErrorCode
}

func (c rawConn) authenticate(message string) *kmsg.SASLAuthenticateResponse {
	return roundTrip[*kmsg.SASLAuthenticateResponse](c, &kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(message)})
}

// logIn runs an exchange, which must end with the given error, and returns the last response.
func (c rawConn) logIn(m sasl.Mechanism, want error) (resp *kmsg.SASLAuthenticateResponse) {
	c.t.Helper()
	wantCode(c.t, "the handshake", c.handshake(m.Name()), nil)
	session, message, err := m.Authenticate(c.t.Context(), address)
	for done := false; !done && err == nil; done, message, err = session.Challenge(resp.SASLAuthBytes) {
		if resp = c.authenticate(string(message)); resp.ErrorCode != 0 {
			break
		}
	}
	check(c.t, err)
	wantCode(c.t, m.Name(), resp.ErrorCode, want)
	return resp
}

func scram256(user, token string) sasl.Mechanism {
	return scram.Auth{User: user, Pass: token}.AsSha256Mechanism()
}

func TestSCRAMSessionEndsWithItsOwnToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startSecured(t)
		old, brief := b.grant(&quirev1.AccessRequest{Name: "shop"}), b.grant(&quirev1.AccessRequest{Name: "shop", ExpiresS: 60})
		first, second := b.dial(), b.dial()
		first.logIn(scram256("shop", old), nil)
		second.logIn(scram.Auth{User: "shop", Pass: brief}.AsSha512Mechanism(), nil)
		b.access(&quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_REVOKE, Name: "shop", Token: old})
		if revoked, expired := first.awaitClose(), second.awaitClose(); revoked > time.Second || (expired-time.Minute).Abs() > 2*time.Second {
			t.Errorf("the connections were closed after %s and %s", revoked, expired)
		}
		b.dial().logIn(scram256("shop", old), kerr.SaslAuthenticationFailed)
		b.dial().logIn(scram256("shop", brief), kerr.SaslAuthenticationFailed)
	})
}

func TestSCRAMFailuresAreAlikeAndThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, start := startSecured(t), time.Now()
		token := b.grant(&quirev1.AccessRequest{Name: "shop"})
		b.grant(&quirev1.AccessRequest{Name: "outside", External: true})
		hash, messages := acl.HashOf(token), map[string]bool{}
		for range 6 {
			for _, m := range []sasl.Mechanism{scram256("shop", "wrong"), scram256("shop", string(hash[:])), scram256("unknown", token), scram256("outside", token)} {
				messages[*b.dial().logIn(m, kerr.SaslAuthenticationFailed).ErrorMessage] = true
			}
		}
		if len(messages) != 1 || time.Since(start) < time.Second {
			t.Errorf("after %s, the messages were %v", time.Since(start), messages)
		}
	})
}

func TestFailedLoginHasHintAndOneCode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startSecured(t)
		for hint, m := range map[string]sasl.Mechanism{"with SCRAM": scram256("shop", "wrong"), "with SASL": plain.Auth{User: "shop", Pass: "wrong"}.AsMechanism()} {
			if got := *b.dial().logIn(m, kerr.SaslAuthenticationFailed).ErrorMessage; !strings.Contains(got, hint) || strings.Count(got, "(login_needed)") != 1 {
				t.Errorf("%s failed with %q", m.Name(), got)
			}
		}
	})
}

func TestEarlierTokenGainsSCRAMAtNextLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, token := startSecured(t), acl.NewToken([32]byte{1})
		earlier := (&acl.Identity{Roles: []string{"admin"}, Tokens: []acl.Token{{Hash: acl.HashOf(token), Used: time.Now()}}}).Encode()
		_, change, _ := b.node.Access.AccessEntries()
		check(t, b.node.Access.PutAccess(t.Context(), catalog.Access{Name: "identity/shop", Value: earlier}, change))
		synctest.Wait()
		b.dial().logIn(scram256("shop", token), kerr.SaslAuthenticationFailed)
		b.dial().logIn(plain.Auth{User: "shop", Pass: token}.AsMechanism(), nil)
		virtual.Sleep(time.Second)
		b.dial().logIn(scram256("shop", token), nil)
		entries, _, _ := b.node.Access.AccessEntries()
		released := regexp.MustCompile(`^{"v":1,"roles":\["admin"\],"tokens":\[{"sha256":"\w{64} [^"]{256}","created":-?\d+,"used":\d+}\]}$`)
		if stored := entries.Get("identity/shop").Value; !released.Match(stored) {
			t.Errorf("an earlier release could not read %s", stored)
		}
	})
}

func TestSCRAMWorksAfterOldHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, versions := startSecured(t), kversion.V2_8_0()
		versions.SetMaxKeyVersion(kmsg.SASLHandshake.Int16(), 0)
		check(t, b.client(kgo.MaxVersions(versions), kgo.SASL(scram256("shop", b.grant(&quirev1.AccessRequest{Name: "shop"})))).Ping(t.Context()))
	})
}

func TestBearerSessionLastsWhileItIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startSecured(t)
		b.grant(&quirev1.AccessRequest{Name: "shop", External: true, Quota: map[string]uint64{"connections": 1}})
		c := b.dial()
		for range 3 {
			if got := c.logIn(oauth.Auth{Zid: "shop", Token: "ey.shop.x"}.AsMechanism(), nil).SessionLifetimeMillis; got != bearerLifetime.Milliseconds() {
				t.Errorf("the session lasts %d ms", got)
			}
			virtual.Sleep(bearerLifetime)
		}
		if d := c.awaitClose(); d.Truncate(time.Second) != oidc.MaxClockSkew {
			t.Errorf("closed %s after the token expired", d)
		}
	})
}

func TestFailedRenewalEndsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startSecured(t)
		b.grant(&quirev1.AccessRequest{Name: "shop", External: true})
		b.grant(&quirev1.AccessRequest{Name: "other", External: true})
		loggedIn := func() rawConn {
			c := b.dial()
			c.logIn(oauth.Auth{Token: "ey.shop.x"}.AsMechanism(), nil)
			return c
		}
		challenged := func() rawConn {
			c := loggedIn()
			c.handshake("OAUTHBEARER")
			if got := c.authenticate("n,,\x01auth=Bearer ey.unknown.x\x01\x01"); got.ErrorCode != 0 || string(got.SASLAuthBytes) != `{"status":"invalid_token"}` {
				t.Errorf("an invalid token got %+v", got)
			}
			return c
		}
		loggedIn().logIn(oauth.Auth{Token: "ey.other.x"}.AsMechanism(), kerr.SaslAuthenticationFailed)
		loggedIn().logIn(oauth.Auth{Zid: "other", Token: "ey.shop.x"}.AsMechanism(), kerr.SaslAuthenticationFailed)
		wantCode(t, "another mechanism", loggedIn().handshake("PLAIN"), kerr.IllegalSaslState)
		wantCode(t, "the acknowledgement", challenged().authenticate("\x01").ErrorCode, kerr.SaslAuthenticationFailed)
		wantCode(t, "a request instead", challenged().describe("t", false).ErrorCode, kerr.SaslAuthenticationFailed)
		if d := challenged().awaitClose(); d > 10*time.Second {
			t.Errorf("a silent client was closed after %s", d)
		}
	})
}

func TestSCRAMUsersAreListedOnlyForTheirAdministrators(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startSecured(t)
		b.access(&quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: "acme"})
		list := func(q *quirev1.AccessRequest) *kmsg.DescribeUserSCRAMCredentialsResponse {
			c := b.dial()
			c.logIn(scram256(q.Name, b.grant(q)), nil)
			wantCode(t, "quotas", roundTrip[*kmsg.DescribeClientQuotasResponse](c, new(kmsg.DescribeClientQuotasRequest)).ErrorCode, kerr.PolicyViolation)
			return roundTrip[*kmsg.DescribeUserSCRAMCredentialsResponse](c, new(kmsg.DescribeUserSCRAMCredentialsRequest))
		}
		if got := list(&quirev1.AccessRequest{Name: "shop"}); !errors.Is(kerr.ErrorForCode(got.ErrorCode), kerr.ClusterAuthorizationFailed) || len(got.Results) > 0 {
			t.Errorf("a user got %+v", got)
		}
		if got := list(&quirev1.AccessRequest{Name: "acme/boss", Tenant: "acme", TenantAdmin: true}).Results; len(got) != 1 || got[0].User != "acme/boss" {
			t.Errorf("a tenant's administrator got %+v", got)
		}
	})
}
