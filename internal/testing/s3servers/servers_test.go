//go:build s3

package s3servers

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/storage/objstore/s3"
)

const (
	bucketName = "test"
	region     = "us-east-1"
	// waitTimeout limits every wait. It is generous because the machine may stall.
	waitTimeout = 3 * time.Minute
)

// store is a running S3 server with one bucket.
type store struct{ addr, id, secret string }

func TestAgainstRealServers(t *testing.T) {
	for name, start := range map[string]func(testing.TB, *store, int){"SeaweedFS": startSeaweedFS, "Garage": startGarage} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startStore(t, start)
			t.Run("Client", func(t *testing.T) { testClient(t, s) })
			t.Run("Cluster", func(t *testing.T) { testCluster(t, s) })
		})
	}
}

func startStore(t testing.TB, start func(testing.TB, *store, int)) *store {
	port, err := devcluster.FreePort(1)
	must(t, err)
	s := &store{fmt.Sprint("127.0.0.1:", port), "GK" + randomHex(12), randomHex(32)}
	start(t, s, port)
	bucket := s.open(t, "s3://test/client", s.secret, nil)
	eventually(t, "the first write", func() error { return bucket.Put(t.Context(), "ready", strings.NewReader("x")) })
	return s
}

func randomHex(n int) string { return fmt.Sprintf("%x", randomBytes(n)) }

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b)
	return b
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t testing.TB, what string, f func() error) {
	t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for err := f(); err != nil; err = f() {
		if time.Now().After(deadline) {
			t.Fatalf("waiting for %s: %v", what, err)
		}
		tasks.Pause(t.Context(), 200*time.Millisecond)
	}
}

// launch starts a process that ends with the test. It sees none of the test's variables, such as real credentials.
func launch(t testing.TB, log string, env []string, line ...string) *devcluster.Process {
	t.Helper()
	p, err := devcluster.Start(devcluster.Command{Line: line, Env: append([]string{"HOME=" + filepath.Dir(log)}, env...), Log: log})
	must(t, err)
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			t.Logf("the end of %s:\n%s", filepath.Base(log), strings.ReplaceAll(p.LogTail(25), " | ", "\n"))
		}
	})
	return p
}

func startSeaweedFS(t testing.TB, s *store, port int) {
	dir, err := os.MkdirTemp("", "weed") // t.TempDir is too long for the path of a socket
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	must(t, os.WriteFile(dir+"/s3.json", fmt.Appendf(nil,
		`{"identities":[{"name":"test","credentials":[{"accessKey":%q,"secretKey":%q}],"actions":["Admin","Read","Write","List"]}]}`,
		s.id, s.secret), 0o600))
	line := []string{
		"weed", "-logtostderr", "server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.volumeSizeLimitMB=64", "-volume.max=32", "-volume.minFreeSpace=0", "-s3", "-s3.config=" + dir + "/s3.json",
		"-s3.port.iceberg=0", "-s3.localSocket=" + dir + "/s3.sock", "-filer.localSocket=" + dir + "/filer.sock",
	}
	for i, part := range []string{"s3", "master", "volume", "filer"} {
		line = append(line, fmt.Sprintf("-%s.port=%d", part, port+2*i), fmt.Sprintf("-%s.port.grpc=%d", part, port+2*i+1))
	}
	launch(t, dir+"/weed.log", nil, line...)
	admin, err := minio.New(s.addr, &minio.Options{Creds: credentials.NewStaticV4(s.id, s.secret, ""), Region: region, MaxRetries: 1})
	must(t, err)
	eventually(t, "SeaweedFS", func() error {
		if exists, _ := admin.BucketExists(t.Context(), bucketName); exists {
			return nil
		}
		return admin.MakeBucket(t.Context(), bucketName, minio.MakeBucketOptions{})
	})
}

func startGarage(t testing.TB, s *store, port int) {
	dir := t.TempDir()
	must(t, os.WriteFile(dir+"/garage.toml", fmt.Appendf(nil, `metadata_dir = "%[1]s/meta"
data_dir = "%[1]s/data"
db_engine = "sqlite"
replication_factor = 1
rpc_bind_addr = "127.0.0.1:%[2]d"
rpc_public_addr = "127.0.0.1:%[2]d"
rpc_secret = %[3]q
[s3_api]
s3_region = %[4]q
api_bind_addr = %[5]q
`, dir, port+1, randomHex(32), region, s.addr), 0o600))
	launch(t, dir+"/garage.log", nil, "garage", "-c", dir+"/garage.toml", "server")
	garage := func(args ...string) (string, error) {
		return output(t.Context(), []string{}, append([]string{"garage", "-c", dir + "/garage.toml"}, args...)...)
	}
	eventually(t, "Garage", func() error {
		id, err := garage("node", "id", "--quiet")
		if err == nil {
			_, err = garage("layout", "assign", "--zone", "z", "--capacity", "1G", id[:16])
		}
		return err
	})
	for _, args := range [][]string{
		{"layout", "apply", "--version", "1"},
		{"key", "import", "--yes", s.id, s.secret},
		{"bucket", "create", bucketName},
		{"bucket", "allow", "--read", "--write", bucketName, "--key", s.id},
	} {
		_, err := garage(args...)
		must(t, err)
	}
}

// output runs a program with exactly the given variables, and returns its standard output.
func output(ctx context.Context, env []string, line ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Env, cmd.Stderr = env, &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s%s", strings.Join(line, " "), err, out, &stderr)
	}
	return string(out), err
}

func (s *store) open(t testing.TB, url, secret string, transport http.RoundTripper) *s3.Bucket {
	variables := map[string]string{"AWS_ACCESS_KEY_ID": s.id, "AWS_SECRET_ACCESS_KEY": secret, "AWS_ENDPOINT_URL": "http://" + s.addr}
	bucket, err := s3.Open(s3.Config{URL: url, PartBytes: 5 << 20, Transport: transport, Getenv: func(name string) string { return variables[name] }})
	must(t, err)
	return bucket
}

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// testClient checks the parts of objstore.Bucket in which servers differ.
func testClient(t *testing.T, s *store) {
	ctx, data := t.Context(), randomBytes(11<<20)
	bucket := s.open(t, "s3://test/a b+ü", s.secret, nil)
	for _, size := range []int{0, 100, len(data)} {
		key, got := fmt.Sprint("objects/", size), make([]byte, size+1)
		must(t, bucket.Put(ctx, key, bytes.NewReader(data[:size])))
		for _, offset := range []int{0, size / 2, size} {
			if n, err := bucket.ReadAt(ctx, key, got, int64(offset)); err != nil || !bytes.Equal(got[:n], data[offset:size]) {
				t.Errorf("%s from byte %d: read %d bytes, %v", key, offset, n, err)
			}
		}
	}
	var listed []string
	for o, err := range bucket.List(ctx, "") {
		must(t, err)
		listed = append(listed, fmt.Sprint(o.Key, "=", o.Size))
		must(t, bucket.Delete(ctx, o.Key))
		must(t, bucket.Delete(ctx, o.Key))
	}
	if got, want := strings.Join(listed, " "), "objects/0=0 objects/100=100 objects/11534336=11534336"; got != want {
		t.Errorf("listed %q, want %q", got, want)
	}
	_, missing := bucket.Stat(ctx, "objects/100")
	_, noBucket := s.open(t, "s3://missing", s.secret, nil).Stat(ctx, "key")
	_, wrongKey := s.open(t, "s3://test", "wrong", nil).ReadAt(ctx, "client/ready", make([]byte, 1), 0)
	if !errors.Is(missing, objstore.ErrNotFound) || noBucket == nil || errors.Is(noBucket, objstore.ErrNotFound) || !errors.Is(wrongKey, objstore.ErrDenied) {
		t.Errorf("missing object: %v\nmissing bucket: %v\nwrong secret: %v", missing, noBucket, wrongKey)
	}

	// This client can neither complete nor abort its upload, like one that is killed.
	cutOff := s.open(t, "s3://test/client", s.secret, transportFunc(func(r *http.Request) (*http.Response, error) {
		if r.Method != http.MethodPut && r.URL.Query().Has("uploadId") {
			return nil, errors.New("cut off")
		}
		return http.DefaultTransport.RoundTrip(r)
	}))
	if err := cutOff.Put(ctx, "unfinished", bytes.NewReader(data[:6<<20])); !errors.Is(err, objstore.ErrUnavailable) {
		t.Fatalf("an upload that cannot complete: %v", err)
	}
	core, err := minio.NewCore(s.addr, &minio.Options{Creds: credentials.NewStaticV4(s.id, s.secret, ""), Region: region})
	must(t, err)
	for _, want := range []int{1, 0} {
		if found, err := core.ListMultipartUploads(ctx, bucketName, "", "", "", "", 10); err != nil || len(found.Uploads) != want {
			t.Errorf("%d unfinished uploads, want %d: %v", len(found.Uploads), want, err)
		}
		must(t, s.open(t, "s3://test/client", s.secret, nil).AbortUploads(ctx, "unfinished"))
	}
}
