package s3

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/quirelog/quire/status"
)

// Config locates a bucket and its credentials. Only URL is required. The fields hold no secrets except in Getenv.
type Config struct {
	// URL is the location, as s3://BUCKET or s3://BUCKET/PREFIX.
	URL string
	// Endpoint is the store's URL. It defaults to the first of AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, the endpoint for
	// S3 in the profile's services section and the profile's endpoint_url that is set, and otherwise to Amazon S3.
	Endpoint string
	// Region defaults to the first of AWS_REGION, AWS_DEFAULT_REGION and the profile's region that is set, and
	// otherwise to us-east-1.
	Region string
	// CredentialsFile is a file in the format of ~/.aws/credentials. If it is set, no other credentials are used.
	CredentialsFile string
	// UseRole permits asking the platform for the credentials of an instance or pod role if no keys are configured.
	UseRole bool
	// Getenv looks up the AWS_* variables and HOME. Default: no variables.
	Getenv func(string) string

	// Timeout ends a request that makes no progress. Default 15 s.
	Timeout time.Duration
	// RetryFor is how long a request is retried after a transient failure. It is sent at least four times in any case.
	RetryFor time.Duration
	// PartBytes is the size of the parts of a large upload. Default 16 MiB; stores require at least 5 MiB.
	PartBytes int
	// Transport sends all requests, including those for a role's credentials. Default: the network.
	Transport http.RoundTripper
}

const scheme = "s3://"

// IsURL reports whether text is meant as the location of a bucket and not as a path.
func IsURL(text string) bool {
	return len(text) >= len(scheme) && strings.EqualFold(text[:len(scheme)], scheme)
}

// parseLocation splits s3://BUCKET/PREFIX. The prefix is empty or ends with a slash. Errors do not quote the URL,
// because a user may have put access keys into it.
func parseLocation(text string) (bucket, prefix string, err error) {
	if !IsURL(text) {
		return "", "", invalid("a bucket must be given as s3://BUCKET/PREFIX; for stores other than Amazon S3, also set AWS_ENDPOINT_URL")
	}
	if strings.ContainsAny(text, "@?") {
		return "", "", invalid("a bucket's URL must not contain credentials or parameters: " +
			"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or bucket-credentials-file")
	}
	bucket, prefix, _ = strings.Cut(text[len(scheme):], "/")
	if s3utils.CheckValidBucketName(bucket) != nil || strings.Contains(bucket, ":") {
		return "", "", invalid("invalid bucket name: use 3 to 63 letters, digits, dots and hyphens, and set the store's host in AWS_ENDPOINT_URL")
	}
	if prefix = strings.TrimRight(prefix, "/"); prefix == "" {
		return bucket, "", nil
	}
	if slices.ContainsFunc(strings.Split(prefix, "/"), func(s string) bool { return s == "" || s == "." || s == ".." }) {
		return "", "", invalid("the bucket's prefix %q must not have empty, . or .. elements", prefix)
	}
	return bucket, prefix + "/", nil
}

func invalid(format string, args ...any) error {
	return status.New(status.InvalidArgument, format, args...)
}

// withDefaults fills the empty fields from the environment and the AWS configuration file.
func (c Config) withDefaults() (Config, error) {
	if c.Getenv == nil {
		c.Getenv = func(string) string { return "" }
	}
	shared, err := readSharedConfig(c.sharedFile("AWS_CONFIG_FILE", "config"), c.profile())
	if err == nil && c.Endpoint == "" {
		c.Endpoint, err = shared.endpoint(c.Getenv)
	}
	if err != nil {
		return c, err
	}
	c.Region = cmp.Or(c.Region, c.Getenv("AWS_REGION"), c.Getenv("AWS_DEFAULT_REGION"), shared.profile["region"], "us-east-1")
	c.Endpoint = cmp.Or(c.Endpoint, amazonEndpoint(c.Region))
	c.Timeout, c.PartBytes = cmp.Or(c.Timeout, 15*time.Second), cmp.Or(c.PartBytes, 16<<20)
	if c.Transport == nil {
		c.Transport, err = newTransport(c.Getenv("AWS_CA_BUNDLE"))
		return c, err
	}
	return c, nil
}

func amazonEndpoint(region string) string {
	if strings.HasPrefix(region, "cn-") {
		return "https://s3." + region + ".amazonaws.com.cn"
	}
	return "https://s3." + region + ".amazonaws.com"
}

const defaultProfile = "default"

func (c *Config) profile() string { return cmp.Or(c.Getenv("AWS_PROFILE"), defaultProfile) }

// sharedFile returns the path in the given environment variable or, if that is not set, the path of the named file in
// ~/.aws. It returns "" if there is no home directory either.
func (c *Config) sharedFile(variable, name string) string {
	if path := c.Getenv(variable); path != "" {
		return path
	}
	if home := cmp.Or(c.Getenv("HOME"), c.Getenv("USERPROFILE")); home != "" {
		return filepath.Join(home, ".aws", name)
	}
	return ""
}

func parseEndpoint(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil ||
		strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return nil, invalid("the bucket's endpoint must be https://HOST[:PORT] or http://HOST[:PORT], without a path or credentials")
	}
	return u, nil
}

// newTransport returns a transport that also trusts the certificate authorities in caFile, if that is not empty.
func newTransport(caFile string) (*http.Transport, error) {
	t := &http.Transport{Proxy: proxyFor, MaxIdleConnsPerHost: 32, IdleConnTimeout: 30 * time.Second, DisableCompression: true}
	if caFile == "" {
		return t, nil
	}
	pem, err := os.ReadFile(caFile)
	if err != nil {
		return nil, invalid("AWS_CA_BUNDLE: %w", err)
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(pem) {
		return nil, invalid("AWS_CA_BUNDLE: %s contains no certificate in PEM format", caFile)
	}
	t.TLSClientConfig = &tls.Config{RootCAs: roots}
	return t, nil
}

// proxyFor is like http.ProxyFromEnvironment, but never uses a proxy for a link-local address. Metadata services at
// such addresses return a role's credentials, which a proxy must not see.
func proxyFor(r *http.Request) (*url.URL, error) {
	if addr, err := netip.ParseAddr(r.URL.Hostname()); err == nil && addr.IsLinkLocalUnicast() {
		return nil, nil
	}
	return http.ProxyFromEnvironment(r)
}
