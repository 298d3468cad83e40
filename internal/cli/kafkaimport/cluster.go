package kafkaimport

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/status"
)

// Endpoint is how to reach and log in to a cluster that speaks Kafka's protocol.
type Endpoint struct {
	Addresses []string
	// TLS is nil for plaintext.
	TLS *tls.Config
	// Mechanism is PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, or empty for no SASL.
	Mechanism, User, Password string
	// Timeout limits each attempt of a request. Attempts are repeated for as long, or without end if Waiting is set. Waiting
	// is then called once for each request that has been failing for that long.
	Timeout time.Duration
	Waiting func(error)
	// Dial replaces TCP and TLS, for tests.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

func (e *Endpoint) mechanism() (sasl.Mechanism, error) {
	switch strings.ToUpper(e.Mechanism) {
	case "PLAIN":
		return plain.Auth{User: e.User, Pass: e.Password}.AsMechanism(), nil
	case "SCRAM-SHA-256":
		return scram.Auth{User: e.User, Pass: e.Password}.AsSha256Mechanism(), nil
	case "SCRAM-SHA-512":
		return scram.Auth{User: e.User, Pass: e.Password}.AsSha512Mechanism(), nil
	}
	return nil, status.New(status.UsageError, "the SASL mechanism must be plain, scram-sha-256 or scram-sha-512, got %q", e.Mechanism)
}

// cluster is a connection to an Endpoint. It shares nothing with any other, so credentials reach only their own cluster.
type cluster struct {
	client   *kgo.Client
	endpoint Endpoint
	// name is what error messages call the cluster.
	name string
	// interruptions counts the failed attempts and the new connections. A broker cannot restart or lose its leadership between
	// two fetches without one of those.
	interruptions atomic.Uint64
}

// OnBrokerConnect implements [kgo.HookBrokerConnect].
func (c *cluster) OnBrokerConnect(kgo.BrokerMetadata, time.Duration, net.Conn, error) {
	c.interruptions.Add(1)
}

func connect(name string, e Endpoint) (*cluster, error) {
	opts := []kgo.Opt{
		kgo.SeedBrokers(e.Addresses...), kgo.ClientID(producerName), kgo.RequestRetries(0), kgo.DisableClientMetrics(),
		kgo.ConnIdleTimeout(maxThrottledTime), // a connection must outlast a quota's delay, since a new one is an interruption
	}
	if e.Dial != nil {
		opts = append(opts, kgo.Dialer(e.Dial))
	} else if e.TLS != nil {
		opts = append(opts, kgo.DialTLSConfig(e.TLS))
	}
	if e.Mechanism != "" {
		m, err := e.mechanism()
		if err != nil {
			return nil, err
		}
		opts = append(opts, kgo.SASL(m))
	}
	c := &cluster{endpoint: e, name: name}
	var err error
	if c.client, err = kgo.NewClient(append(opts, kgo.WithHooks(c))...); err != nil {
		return nil, status.New(status.UsageError, "invalid address of %s: %w", name, err)
	}
	return c, nil
}

// Close closes the connections.
func (c *cluster) Close() { c.client.Close() }

// retry calls attempt until it succeeds or fails for good. The error has a status code.
func (c *cluster) retry(ctx context.Context, action string, attempt func(context.Context) error) error {
	delays := backoff.Policy{Min: 50 * time.Millisecond, Max: 2 * time.Second}
	began, reported := time.Now(), false
	for failures := 1; ; failures++ {
		limited, cancel := context.WithTimeout(ctx, c.endpoint.Timeout)
		err := attempt(limited)
		if cancel(); err == nil || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		c.interruptions.Add(1)
		code := codeOf(err)
		if errors.Is(err, io.EOF) {
			err = fmt.Errorf("%w; a broker also closes the connection if TLS or the login is wrong", err)
		}
		err = status.New(code, "cannot %s at %s: %w", action, c.name, err)
		overdue := time.Since(began) >= c.endpoint.Timeout
		if code != status.Unavailable || overdue && c.endpoint.Waiting == nil {
			return err
		}
		if overdue && !reported {
			c.endpoint.Waiting(err)
			reported = true
		}
		if err := sleep(ctx, delays.Delay(failures)); err != nil {
			return err
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// codeOf classifies the error of a Kafka request. It is unavailable if another attempt may succeed.
func codeOf(err error) status.Code {
	if own, ok := errors.AsType[*status.Error](err); ok {
		return own.Code
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return status.Untrusted
	}
	refusal, ok := errors.AsType[*kerr.Error](err)
	if !ok {
		return status.Unavailable
	}
	switch refusal {
	case kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState:
		return status.Unauthorized
	case kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed:
		return status.NotPermitted
	case kerr.CorruptMessage:
		return status.BatchCorrupt
	}
	if refusal.Retriable {
		return status.Unavailable
	}
	return status.NotSupported
}
