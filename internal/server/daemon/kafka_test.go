//go:build ci

package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

// kafkaAdministrator starts a secure broker with a Kafka port that creates topics automatically.
func kafkaAdministrator(t *testing.T, clientCA string) *user {
	t.Helper()
	var first string
	cfg := config(faultfs.New(faultfs.Config{}))
	cfg.Secure, cfg.FirstAdmin = true, func(url string) (func(), error) { first = url; return func() {}, nil }
	cfg.Kafka, cfg.Certificates.ClientCA = KafkaConfig{Listen: "127.0.0.1:0", ExternalListen: "127.0.0.1:0", AutoCreatePartitions: 1}, clientCA
	r := run(t, cfg)
	return newUser(t, r, first)
}

func (u *user) kafka(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(u.at.kafka), kgo.AllowAutoTopicCreation(), kgo.RequestRetries(0))...)
	must(u.t, err)
	u.t.Cleanup(c.Close)
	return c
}

// loggedInKafka returns a client that uses TLS and SASL/PLAIN.
func (u *user) loggedInKafka(opts ...kgo.Opt) *kgo.Client {
	name, token, _ := strings.Cut(u.login, ".")
	return u.kafka(append(opts, kgo.DialTLSConfig(u.trust), kgo.SASL(plain.Auth{User: name, Pass: token}.AsMechanism()))...)
}

// askForTopic returns the error of a Metadata request for the topic "orders".
func askForTopic(t *testing.T, c *kgo.Client) error {
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}, AllowAutoTopicCreation: true}
	resp, err := req.RequestWith(t.Context(), c.SeedBrokers()[0])
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

func TestKafkaClientsMustUseTLSAndLogIn(t *testing.T) {
	certificate, ca := clientCertificate(t, "shop")
	admin := kafkaAdministrator(t, ca)
	_, err := admin.Admin().Grant(t.Context(), client.Access{Name: "shop", Allow: []string{"read:other"}, External: true}, 0)
	must(t, err)
	for listener, address := range map[string]string{"kafka": admin.at.kafka, "kafka-external": admin.at.kafkaExternal} {
		admin.at.kafka = address
		t.Run(listener, func(t *testing.T) { checkKafkaLogins(t, admin, certificate) })
	}
}

func checkKafkaLogins(t *testing.T, admin *user, certificate *tls.Certificate) {
	secure := kgo.DialTLSConfig(admin.trust)
	for name, tc := range map[string]struct {
		client *kgo.Client
		want   error
	}{
		"no TLS":         {admin.kafka(), kerr.SaslAuthenticationFailed},
		"no login":       {admin.kafka(secure), kerr.SaslAuthenticationFailed},
		"a wrong token":  {admin.kafka(secure, kgo.SASL(plain.Auth{User: "admin", Pass: "wrong"}.AsMechanism())), kerr.SaslAuthenticationFailed},
		"SCRAM":          {admin.kafka(secure, kgo.SASL(scram.Auth{User: "admin", Pass: strings.TrimPrefix(admin.login, "admin.")}.AsSha256Mechanism())), nil},
		"a token":        {admin.loggedInKafka(), nil},
		"a bare token":   {admin.loggedInKafka(kgo.MaxVersions(oldHandshake())), nil},
		"NAME.TOKEN":     {admin.kafka(secure, kgo.SASL(plain.Auth{User: "admin", Pass: admin.login}.AsMechanism())), nil},
		"too few rights": {admin.kafka(kgo.DialTLSConfig(&tls.Config{RootCAs: admin.trust.RootCAs, Certificates: []tls.Certificate{*certificate}})), kerr.TopicAuthorizationFailed},
	} {
		if err := askForTopic(t, tc.client); !errors.Is(err, tc.want) {
			t.Errorf("with %s: got %v, want %v", name, err, tc.want)
		}
	}
}

// oldHandshake makes a client send its SASL token without a request around it.
func oldHandshake() *kversion.Versions {
	v := kversion.V2_8_0()
	v.SetMaxKeyVersion(kmsg.SASLHandshake.Int16(), 0)
	return v
}

func TestKafkaClientsStayInTheirTenantAndQuota(t *testing.T) {
	admin := kafkaAdministrator(t, "")
	acme := admin.tenant("acme", client.Quota{"write-records": 1})
	throttled := make(throttleHook, 1)
	c := acme.loggedInKafka(kgo.ClientID("billing"), kgo.ManualFlushing(), kgo.WithHooks(throttled))
	for range 100 {
		c.Produce(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("value")}, nil)
	}
	must(t, c.Flush(t.Context()))
	if d := <-throttled; d < 30*time.Second {
		t.Errorf("100 records at one per second throttle the client for %s", d)
	}
	if res, err := acme.Fetch(t.Context(), "orders", client.FromStart()); err != nil || len(res.Records) != 100 {
		t.Errorf("the tenant's topic has %d records: %v", len(res.Records), err)
	}
	if _, err := admin.Fetch(t.Context(), "orders", client.FromStart()); status.CodeOf(err) != status.TopicNotFound {
		t.Errorf("in the default tenant: %v", err)
	}
	if list, _ := admin.http(http.StatusOK, "GET", "/v1/cluster/clients?protocol=kafka", ""); !strings.Contains(list, "billing") || !strings.Contains(list, "orders") {
		t.Errorf("the list of clients is %s", list)
	}
}

func TestKafkaTopicIDIsUselessWithoutPermission(t *testing.T) {
	admin := kafkaAdministrator(t, "")
	acme := admin.tenant("acme", nil)
	ids := map[*user][16]byte{}
	for _, u := range []*user{admin, acme} {
		req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}, AllowAutoTopicCreation: true}
		resp, err := req.RequestWith(t.Context(), u.loggedInKafka().SeedBrokers()[0])
		must(t, err)
		ids[u] = resp.Topics[0].TopicID
	}
	for name, tc := range map[string]struct {
		user *user
		id   [16]byte
		want error
	}{
		"its own topic":          {acme, ids[acme], nil},
		"another tenant's topic": {acme, ids[admin], kerr.UnknownTopicID},
		"a hidden topic":         {admin.identity(client.Access{Name: "shop", Allow: []string{"read:other"}}), ids[admin], kerr.UnknownTopicID},
		"a write-only topic":     {admin.identity(client.Access{Name: "writer", Allow: []string{"write:orders"}}), ids[admin], kerr.TopicAuthorizationFailed},
	} {
		req := kmsg.NewPtrFetchRequest()
		req.Topics = []kmsg.FetchRequestTopic{{TopicID: tc.id, Partitions: []kmsg.FetchRequestTopicPartition{{}}}}
		resp, err := req.RequestWith(t.Context(), tc.user.loggedInKafka().SeedBrokers()[0])
		if must(t, err); !errors.Is(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode), tc.want) {
			t.Errorf("%s: got %+v, want %v", name, resp.Topics, tc.want)
		}
	}
}

// throttleHook receives the first throttle time of a client.
type throttleHook chan time.Duration

func (h throttleHook) OnBrokerThrottle(_ kgo.BrokerMetadata, d time.Duration, _ bool) {
	select {
	case h <- d:
	default:
	}
}

func TestRevokedKafkaClientIsDisconnected(t *testing.T) {
	admin := kafkaAdministrator(t, "")
	var nc net.Conn
	u := admin.tenant("acme", nil)
	c := u.kafka(kgo.SASL(plain.Auth{User: "default", Pass: u.login}.AsMechanism()), kgo.Dialer(func(_ context.Context, network, addr string) (_ net.Conn, err error) {
		nc, err = tls.Dial(network, addr, u.trust)
		return nc, err
	}))
	must(t, askForTopic(t, c))
	must(t, admin.Admin().Revoke(t.Context(), client.Access{Name: "acme"}, ""))
	must(t, nc.SetReadDeadline(time.Now().Add(testTimeout)))
	if _, err := nc.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("reading from the idle connection: %v", err)
	}
}

func TestKafkaAdvertiseIsValidated(t *testing.T) {
	for advertise, valid := range map[string]bool{
		"kafka.example.com": true, "10.0.0.1:9092": true, "[::1]:9092": true, "::1": true,
		":9092": false, "0.0.0.0": false, "host:0": false, "host:http": false, "PLAINTEXT://host:9092": false,
	} {
		err := Check(Config{Listen: "127.0.0.1:0", Kafka: KafkaConfig{Listen: "127.0.0.1:0", Advertise: advertise}})
		if (err == nil) != valid || err != nil && status.CodeOf(err) != status.UsageError {
			t.Errorf("%q: %v", advertise, err)
		}
	}
}
