package s3_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/storage/objstore/s3"
	"github.com/quirelog/quire/internal/testing/faults3"
	"github.com/quirelog/quire/status"
)

func writeKeys(t *testing.T, path, profile, id string) {
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, fmt.Appendf(nil, "[other]\r\naws_access_key_id=no\n[%s]\r\n# comment\naws_access_key_id = %s\r\naws_secret_access_key = %s\n",
		profile, id, secretKey), 0o600))
}

// recorder is a transport that accepts every request without sending it anywhere.
func recorder(last **http.Request) http.RoundTripper {
	return faults3.Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		*last = r
		w.WriteHeader(http.StatusNoContent)
	}))
}

func TestConfigurationSourcesHavePrecedence(t *testing.T) {
	home := t.TempDir()
	writeKeys(t, filepath.Join(home, ".aws", "credentials"), "work", "shared")
	writeKeys(t, filepath.Join(home, "keys"), "work", "setting")
	must(t, os.WriteFile(filepath.Join(home, ".aws", "config"), []byte("[profile work]\nregion = eu-west-1\n"), 0o600))
	files := []string{"HOME", home, "AWS_PROFILE", "work"}
	variables := append([]string{
		"AWS_ACCESS_KEY_ID", "variable\n", "AWS_SECRET_ACCESS_KEY", secretKey, "AWS_REGION", "garage", "AWS_ENDPOINT_URL", "http://127.0.0.1:2/",
	}, files...)
	for _, c := range []struct {
		cfg             s3.Config
		url, id, region string
	}{
		{s3.Config{Getenv: environment(files...)}, "https://test.s3.eu-west-1.amazonaws.com/p/key", "shared", "eu-west-1"},
		{s3.Config{Getenv: environment(variables...)}, "http://127.0.0.1:2/test/p/key", "variable", "garage"},
		{
			s3.Config{Getenv: environment(variables...), Endpoint: "https://127.0.0.1:3", Region: "auto", CredentialsFile: filepath.Join(home, "keys")},
			"https://127.0.0.1:3/test/p/key", "setting", "auto",
		},
	} {
		var last *http.Request
		c.cfg.URL, c.cfg.Transport = "s3://test/p", recorder(&last)
		must(t, open(t, c.cfg).Delete(t.Context(), "key"))
		auth := last.Header.Get("Authorization")
		if last.URL.String() != c.url || !strings.Contains(auth, "Credential="+c.id+"/") || !strings.Contains(auth, "/"+c.region+"/s3/") {
			t.Errorf("request to %v with %q; want %s, key %s, region %s", last.URL, auth, c.url, c.id, c.region)
		}
	}
}

func TestInvalidConfigurationIsRejectedWithoutSecrets(t *testing.T) {
	malformed := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(malformed, []byte("id:"+secretKey), 0o600))
	for want, change := range map[string]func(*s3.Config){
		"must be given as s3://":       func(c *s3.Config) { c.URL = "gs://test" },
		"must not contain credentials": func(c *s3.Config) { c.URL = "s3://id:" + secretKey + "@test/p" },
		"invalid bucket name":          func(c *s3.Config) { c.URL = "s3://localhost:9000/test" },
		"must not have empty":          func(c *s3.Config) { c.URL = "s3://test/a/../b" },
		"endpoint must be":             func(c *s3.Config) { c.Endpoint = "http://id:" + secretKey + "@127.0.0.1:1" },
		"must be set together":         func(c *s3.Config) { c.Getenv = environment("AWS_SECRET_ACCESS_KEY", secretKey) },
		"no credentials":               func(c *s3.Config) { c.Getenv = nil },
		"no such file":                 func(c *s3.Config) { c.CredentialsFile = secretKey },
		"needs a section [default]":    func(c *s3.Config) { c.CredentialsFile = malformed },
	} {
		server := faults3.New()
		cfg := config(server)
		change(&cfg)
		_, err := s3.Open(cfg)
		if status.CodeOf(err) != status.InvalidArgument || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secretKey) {
			t.Errorf("got %v, want invalid_argument with %q and no secret", err, want)
		}
		if server.Requests() != 0 {
			t.Errorf("%s: Open made a request", want)
		}
	}
}

// requireKey makes server reject requests that are not signed with the access key *id.
func requireKey(server *faults3.Server, id *string) {
	server.Inject(func(r *http.Request) faults3.Fault {
		if !strings.Contains(r.Header.Get("Authorization"), "Credential="+*id+"/") {
			return faults3.Fault{Status: 403, Code: "InvalidAccessKeyId"}
		}
		return faults3.Fault{}
	})
}

func TestRotatedKeysAreReloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, valid := faults3.New(), "first"
		requireKey(server, &valid)
		cfg := config(server)
		cfg.CredentialsFile = filepath.Join(t.TempDir(), "keys")
		writeKeys(t, cfg.CredentialsFile, "default", "first")
		b := open(t, cfg)
		must(t, b.Delete(t.Context(), "key"))

		valid = "second"
		if err := b.Delete(t.Context(), "key"); !errors.Is(err, objstore.ErrDenied) {
			t.Errorf("with a revoked key: %v", err)
		}
		writeKeys(t, cfg.CredentialsFile, "default", "second")
		must(t, b.Delete(t.Context(), "key"))

		// While the file is being rewritten, the last keys stay in use.
		must(t, os.WriteFile(cfg.CredentialsFile, nil, 0o600))
		<-time.After(time.Minute)
		must(t, b.Delete(t.Context(), "key"))

		valid = "third"
		writeKeys(t, cfg.CredentialsFile, "default", "third")
		<-time.After(time.Minute)
		before := server.Requests()
		if must(t, b.Delete(t.Context(), "key")); server.Requests() != before+1 {
			t.Error("the changed file was read only after a rejected request")
		}
	})
}

func TestRoleIsOptInAndRenewedBeforeExpiry(t *testing.T) {
	// minio reads these from the process. The injected transport answers every request, so none leaves the test.
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "")
	t.Setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:2/role")
	synctest.Test(t, func(t *testing.T) {
		store, valid, issued, down := faults3.New(), "", 0, false
		requireKey(store, &valid)
		cfg := config(faults3.Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path != "/role":
				store.ServeHTTP(w, r)
			case down:
				w.WriteHeader(http.StatusInternalServerError)
			default:
				issued++
				valid = fmt.Sprint("role", issued)
				fmt.Fprintf(w, `{"AccessKeyId":%q,"SecretAccessKey":%q,"Token":%q,"Expiration":%q}`,
					valid, secretKey, token, time.Now().Add(time.Hour).Format(time.RFC3339))
			}
		})))
		cfg.Getenv = environment("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:2/role")
		if _, err := s3.Open(cfg); err == nil || issued != 0 {
			t.Fatalf("without UseRole: error %v, %d requests for credentials", err, issued)
		}
		cfg.UseRole = true
		b := open(t, cfg)
		for i, want := range []int{1, 1, 2} {
			if must(t, b.Delete(t.Context(), "key")); issued != want {
				t.Errorf("after %d minutes, %d credentials were issued, want %d", 25*i, issued, want)
			}
			<-time.After(25 * time.Minute)
		}
		down = true
		<-time.After(25 * time.Minute)
		must(t, b.Delete(t.Context(), "key")) // the renewal fails, but the keys are valid for ten more minutes
		<-time.After(25 * time.Minute)
		if err := b.Delete(t.Context(), "key"); !errors.Is(err, objstore.ErrDenied) || !strings.Contains(err.Error(), "get credentials") {
			t.Errorf("after the keys expired: %v", err)
		}
	})
}
