//go:build ci

package cli_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli"
)

// migration is a Kafka source that requires a client certificate and SASL, and a Quire process that requires a login.
type migration struct {
	*testing.T
	dir string
	// url is Quire's, with its administrator's token, and kafka is the address of its Kafka port.
	url, kafka string
	fake       *kfake.Cluster
	producer   *kgo.Client
}

func (m *migration) check(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func newMigration(t *testing.T) *migration {
	m := &migration{T: t, dir: t.TempDir()}
	secure := m.writeCertificate()
	var err error
	m.fake, err = kfake.NewCluster(kfake.NumBrokers(2), kfake.SeedTopics(4, "orders"), kfake.TLS(secure), kfake.EnableSASL(),
		kfake.Superuser("PLAIN", "mover", "secret"), kfake.Superuser("SCRAM-SHA-256", "mover", "secret"), kfake.Superuser("SCRAM-SHA-512", "mover", "secret"))
	m.check(err)
	t.Cleanup(m.fake.Close)
	m.producer, err = kgo.NewClient(kgo.SeedBrokers(m.fake.ListenAddrs()...), kgo.DialTLSConfig(secure), kgo.DefaultProduceTopic("orders"),
		kgo.SASL(plain.Auth{User: "mover", Pass: "secret"}.AsMechanism()), kgo.ProducerBatchMaxBytes(100_000), kgo.ProducerBatchCompression(kgo.NoCompression()))
	m.check(err)
	t.Cleanup(m.producer.Close)

	serve := m.command("serve", "--data", filepath.Join(m.dir, "data"), "--secure", "--listen", "127.0.0.1:0", "--http", "off", "--kafka", "127.0.0.1:0")
	log, err := serve.StderrPipe()
	m.check(err)
	m.check(serve.Start())
	t.Cleanup(func() { _ = serve.Wait() })
	var found []string
	for lines := bufio.NewScanner(log); found == nil && lines.Scan(); {
		found = regexp.MustCompile(`ready.* kafka=(\S+)`).FindStringSubmatch(lines.Text())
	}
	go func() { _, _ = io.Copy(io.Discard, log) }()
	url, err := os.ReadFile(filepath.Join(m.dir, "data", "admin-url"))
	if err != nil || found == nil {
		t.Fatalf("the broker did not start: %v", err)
	}
	m.url, m.kafka = strings.TrimSpace(string(url)), found[1]
	return m
}

// writeCertificate writes one self-signed certificate that serves as the CA, the server's and the client's.
func (m *migration) writeCertificate() *tls.Config {
	public, private, err := ed25519.GenerateKey(nil)
	m.check(err)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	m.check(err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	m.check(err)
	both := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	m.check(os.WriteFile(filepath.Join(m.dir, "source.pem"), both, 0o600))
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(both)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
		RootCAs:      pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}
}

func (m *migration) environ() []string {
	return []string{"QUIRE_ADDR=" + m.url, "KAFKA_PASSWORD=secret"}
}

func (m *migration) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(m.Context(), "quire", args...)
	cmd.Env = append(os.Environ(), m.environ()...)
	return cmd
}

// importArgs returns a command line that works, followed by more arguments.
func (m *migration) importArgs(more ...string) []string {
	file := filepath.Join(m.dir, "source.pem")
	return append([]string{
		"import", "kafka", "--from", m.fake.ListenAddrs()[0], "--topic", "orders",
		"--tls-ca", file, "--tls-cert", file, "--sasl", "scram-sha-512", "--sasl-user", "mover",
	}, more...)
}

func (m *migration) run(more ...string) (exit int, stdout, stderr string) {
	var out, errOut bytes.Buffer
	exit = cli.Main(m.Context(), m.importArgs(more...), nil, &out, &errOut, m.environ())
	return exit, out.String(), errOut.String()
}

// produce appends records whose values count up from 0.
func (m *migration) produce(n, valueBytes int) {
	var records []*kgo.Record
	for i := range n {
		records = append(records, &kgo.Record{Key: fmt.Append(nil, i%100), Value: fmt.Appendf(nil, "%0*d", valueBytes, i)})
	}
	m.check(m.producer.ProduceSync(m.Context(), records...).FirstErr())
}

func TestImportResumesAfterKill(t *testing.T) {
	const records = 12_000
	m := newMigration(t)
	m.produce(records, 1000)
	c, err := client.Dial(t.Context(), m.url)
	m.check(err)
	defer c.Close()
	for _, flags := range [][]string{{"--into", "fixed"}, {"--into", "elastic", "--elastic"}} {
		topic, from := flags[1], client.FromStart()
		for range 3 {
			run := m.command(m.importArgs(append(flags, "--follow")...)...)
			m.check(run.Start())
			// The kill follows the run's first records, so it usually comes before their checkpoint.
			ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
			var page client.FetchResult
			for len(page.Records) == 0 && ctx.Err() == nil {
				page, _ = c.Fetch(ctx, topic, from, client.FetchMaxWait(time.Second), client.FetchMaxRecords(1)) // the topic may not exist yet
			}
			cancel()
			m.check(run.Process.Kill())
			_ = run.Wait()
			if page, err = c.Fetch(t.Context(), topic, client.FromEnd()); err != nil {
				t.Fatal(err)
			}
			if from = client.FromCursor(page.Cursor); countRecords(m, c, topic) == records {
				break
			}
		}
		exit, stdout, stderr := m.run(append(flags, "--json")...)
		var result struct{ Total, Remaining int }
		if err := json.Unmarshal([]byte(stdout), &result); exit != 0 || err != nil || result.Total != records || result.Remaining != 0 {
			t.Fatalf("exit status %d, stdout %q, stderr %q", exit, stdout, stderr)
		}
		if n := countRecords(m, c, topic); n != records {
			t.Errorf("%s has %d records, want %d", topic, n, records)
		}
	}
}

// countRecords returns the number of records in a topic, after checking that each key has a prefix of its values.
func countRecords(m *migration, c *client.Client, topic string) (n int) {
	reader, err := c.Read(m.Context(), topic, client.FromStart())
	m.check(err)
	var seen [100]int
	for r, err := range reader.All() {
		m.check(err)
		key, _ := strconv.Atoi(string(r.Key))
		if value, _ := strconv.Atoi(string(r.Value)); value != seen[key]*100+key {
			m.Fatalf("%s has the value %d after %d records of key %d", topic, value, seen[key], key)
		}
		seen[key]++
		n++
	}
	return n
}

func TestImportLogsInToEachClusterWithItsOwnCredentials(t *testing.T) {
	m := newMigration(t)
	m.produce(10, 1)
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group, commit.Topics = "billing", []kmsg.OffsetCommitRequestTopic{{
		Topic: "orders", TopicID: m.fake.TopicInfo("orders").TopicID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}},
	}}
	_, err := commit.RequestWith(t.Context(), m.producer)
	m.check(err)
	commit.Group, commit.Topics[0].Partitions[0].Offset = "ahead", 100
	_, err = commit.RequestWith(t.Context(), m.producer)
	m.check(err)
	logins := make(chan string, 1000)
	m.fake.ControlKey(kmsg.SASLAuthenticate.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		logins <- string(req.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes)
		return nil, nil, false
	})
	wrong := filepath.Join(m.dir, "wrong")
	m.check(os.WriteFile(wrong, []byte("guess\n"), 0o600))
	for _, tt := range []struct {
		args []string
		exit int
		want string
	}{
		{[]string{"--sasl", "plain"}, 0, "topic orders into orders: copied=10 total=10 rejected=0 deleted=0 remaining=0\n"},
		{[]string{"--sasl", "scram-sha-256"}, 0, "copied=0 total=10"},
		{[]string{"--groups", "billing", "--to", m.fake.ListenAddrs()[1]}, 2, "is a broker of the source"},
		{[]string{"--groups", "ahead,billing", "--to", m.kafka}, 1, "kafka group billing of orders: lag=10 repeats=0\n"},
		{[]string{"--groups", "billing", "--to", m.kafka}, 0, "already imported"},
		{[]string{"--groups", "billing", "--as", "native", "--json"}, 0, `{"group":"billing","into":"orders","kind":"native","unchanged":false,"lag":10,"repeats":0}`},
		{[]string{"--sasl-password-file", wrong, "--timeout", "300ms"}, 1, "at the source"},
		{[]string{"--tls-ca", ""}, 1, "certificate"},
		{[]string{"--sasl", "gssapi"}, 2, "must be plain, scram-sha-256 or scram-sha-512"},
		{[]string{"--from", m.url}, 2, "without a scheme or credentials"},
		{[]string{"--groups", "billing"}, 2, "needs --to"},
		{[]string{"--groups", "billing", "--follow"}, 2, "cannot be used with --follow"},
	} {
		if exit, stdout, stderr := m.run(tt.args...); min(exit, 1) != min(tt.exit, 1) || tt.exit == 2 && exit != 2 || !strings.Contains(stdout+stderr, tt.want) {
			t.Errorf("%q: exit status %d, stdout %q, stderr %q; want %q", tt.args, exit, stdout, stderr, tt.want)
		}
	}
	token := regexp.MustCompile(`\.([^@.]+)@`).FindStringSubmatch(m.url)[1]
	var sent []string
	for len(logins) > 0 {
		sent = append(sent, <-logins)
	}
	if len(sent) == 0 || slices.ContainsFunc(sent, func(s string) bool { return strings.Contains(s, token) }) {
		t.Errorf("the source received the logins %q", sent)
	}
}
