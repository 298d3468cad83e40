package s3

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// reloadInterval is how long keys are used before their source is read again. A rejected request reloads them at once.
const reloadInterval = 10 * time.Second

// keyProvider supplies the keys that sign requests. It implements credentials.Provider, and minio serializes the calls
// of that interface.
type keyProvider struct {
	load   func(*credentials.CredContext) (credentials.Value, error)
	role   *credentials.IAM // nil unless the keys come from a role
	loaded time.Time

	mu sync.Mutex
	// current and previous are kept for redact, because a request in flight may still use the previous keys.
	current, previous credentials.Value
}

// newKeyProvider selects the first source that has keys: the configured file, the environment, the shared credentials
// file, and a role if that is permitted. It makes no request.
func newKeyProvider(cfg *Config) (*keyProvider, error) {
	if cfg.CredentialsFile != "" {
		p, err := fileProvider(cfg.CredentialsFile, cfg.profile())
		if pathErr := (*fs.PathError)(nil); errors.As(err, &pathErr) {
			err = pathErr.Err // the "path" may be a key that was put into the wrong setting
		}
		if err != nil {
			return nil, invalid("bucket-credentials-file: %w", err)
		}
		return p, nil
	}
	id, secret := cfg.Getenv("AWS_ACCESS_KEY_ID"), cfg.Getenv("AWS_SECRET_ACCESS_KEY")
	if (id == "") != (secret == "") {
		return nil, invalid("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set together")
	}
	if id != "" {
		keys := newKeys(id, secret, cfg.Getenv("AWS_SESSION_TOKEN"))
		return &keyProvider{load: func(*credentials.CredContext) (credentials.Value, error) { return keys, nil }}, nil
	}
	p, err := fileProvider(cfg.sharedFile("AWS_SHARED_CREDENTIALS_FILE", "credentials"), cfg.profile())
	switch {
	case err == nil:
		return p, nil
	case cfg.UseRole:
		role := &credentials.IAM{Region: cfg.Region, Client: &http.Client{Transport: cfg.Transport, Timeout: cfg.Timeout}}
		return &keyProvider{load: role.RetrieveWithCredContext, role: role}, nil
	case errors.Is(err, fs.ErrNotExist) && cfg.Getenv("AWS_SHARED_CREDENTIALS_FILE") == "":
		return nil, invalid("no credentials for the bucket: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, " +
			"or bucket-credentials-file, or bucket-use-role for an instance or pod role")
	}
	return nil, invalid("read the bucket's credentials: %w", err)
}

// newKeys returns Signature V4 credentials. It trims the values, because a secret that was created from a file often
// ends with a newline.
func newKeys(id, secret, token string) credentials.Value {
	return credentials.Value{
		AccessKeyID: strings.TrimSpace(id), SecretAccessKey: strings.TrimSpace(secret), SessionToken: strings.TrimSpace(token),
		SignerType: credentials.SignatureV4,
	}
}

// fileProvider returns a provider for a profile of a credentials file, or an error if the file has no such keys now.
func fileProvider(path, profile string) (*keyProvider, error) {
	p := &keyProvider{load: func(*credentials.CredContext) (credentials.Value, error) {
		sections, err := readSections(path)
		values := sections[profile]
		keys := newKeys(values["aws_access_key_id"], values["aws_secret_access_key"], values["aws_session_token"])
		if err == nil && (keys.AccessKeyID == "" || keys.SecretAccessKey == "") {
			err = fmt.Errorf("%s needs a section [%s] with aws_access_key_id and aws_secret_access_key", path, profile)
		}
		return keys, err
	}}
	_, err := p.Retrieve()
	return p, err
}

// credentialsError means that no keys could be obtained, so no request was sent.
type credentialsError struct{ error }

// RetrieveWithCredContext loads the keys. If that fails, for example while their file is being rewritten, it returns
// the last keys for as long as they are valid.
func (p *keyProvider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	keys, err := p.load(cc)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		keys = p.current
		if keys.AccessKeyID == "" || !keys.Expiration.IsZero() && time.Now().After(keys.Expiration) {
			return credentials.Value{}, credentialsError{err}
		}
	}
	if keys != p.current {
		p.current, p.previous = keys, p.current
	}
	p.loaded = time.Now()
	return keys, nil
}

// Retrieve implements credentials.Provider.
func (p *keyProvider) Retrieve() (credentials.Value, error) { return p.RetrieveWithCredContext(nil) }

// IsExpired reports whether the keys must be loaded again. A role's keys are renewed after 80% of their lifetime.
func (p *keyProvider) IsExpired() bool {
	return time.Since(p.loaded) >= reloadInterval && (p.role == nil || p.role.IsExpired())
}

// Unwrap returns the cause.
func (e credentialsError) Unwrap() error { return e.error }

// redact removes the secret keys and session tokens from text. Stores and proxies may quote a request in an error.
func (p *keyProvider) redact(text string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, secret := range []string{p.current.SecretAccessKey, p.current.SessionToken, p.previous.SecretAccessKey, p.previous.SessionToken} {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "(hidden)")
		}
	}
	return text
}
