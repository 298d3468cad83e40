package cli

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/storage/objstore/s3"
)

// bucketAccessSettings lists the settings of `quire serve` that the backup commands also need to access a bucket.
var bucketAccessSettings = []string{"bucket-endpoint", "bucket-region", "bucket-credentials-file", "bucket-use-role"}

func addBucketAccessFlags(flags *pflag.FlagSet) {
	flags.String("config", "", "a broker's YAML configuration file, for the settings of a bucket")
	for _, s := range serveSettings() {
		if slices.Contains(bucketAccessSettings, s.name) {
			s.addFlag(flags)
		}
	}
}

// bucketConfig holds a broker's settings for its bucket. access.URL is empty if it has none.
type bucketConfig struct {
	access                  s3.Config
	grace, recoveryInterval time.Duration
}

func parseBucket(text func(string) string) (cfg bucketConfig, err error) {
	if cfg.access, err = parseBucketAccess(text("bucket"), text); err != nil {
		return cfg, err
	}
	if cfg.grace, err = catalog.ParseDuration(text("bucket-grace")); err != nil || cfg.grace < time.Second {
		return cfg, usage("bucket-grace must be a duration of at least 1s, such as 24h or 7d, got %q", text("bucket-grace"))
	}
	interval := text("bucket-recovery-interval")
	if strings.EqualFold(interval, "off") || interval == "false" {
		return cfg, nil
	}
	if cfg.recoveryInterval, err = catalog.ParseDuration(interval); err != nil || cfg.recoveryInterval < time.Second {
		return cfg, usage("bucket-recovery-interval must be off or a duration of at least 1s, got %q", interval)
	}
	if cfg.grace < 2*cfg.recoveryInterval {
		return cfg, withHint(usage("bucket-grace (%s) must be at least twice bucket-recovery-interval (%s)", text("bucket-grace"), interval),
			"the newest recovery manifest could refer to objects that are deleted already")
	}
	return cfg, nil
}

// openBrokerBucket returns a client for the broker's bucket, or nil if none is configured. It sends no request.
func (a *app) openBrokerBucket(cfg *serveConfig) (objstore.Bucket, error) {
	if cfg.bucket.access.URL == "" {
		return nil, nil
	}
	return a.openBucket(cfg.bucket.access)
}

// parseBucketAccess parses the endpoint, region and credential settings for the bucket at url.
func parseBucketAccess(url string, text func(string) string) (cfg s3.Config, err error) {
	cfg = s3.Config{
		URL: url, Endpoint: text("bucket-endpoint"), Region: text("bucket-region"), CredentialsFile: text("bucket-credentials-file"),
	}
	if cfg.UseRole, err = strconv.ParseBool(text("bucket-use-role")); err != nil {
		return cfg, usage("bucket-use-role must be true or false, got %q", text("bucket-use-role"))
	}
	return cfg, nil
}

// openBucketAt opens the bucket at url for a command that has the flags of addBucketAccessFlags.
func (a *app) openBucketAt(url string, flags *pflag.FlagSet) (objstore.Bucket, error) {
	settings, err := a.mergeSettings(flags)
	if err != nil {
		return nil, err
	}
	cfg, err := parseBucketAccess(url, settings.String)
	if err != nil {
		return nil, err
	}
	cfg.RetryFor = a.timeout
	return a.openBucket(cfg)
}

func (a *app) openBucket(cfg s3.Config) (objstore.Bucket, error) {
	cfg.Getenv = func(name string) string { return a.getenv(name, "") }
	bucket, err := s3.Open(cfg)
	if err != nil {
		return nil, withHint(err, "see docs/operate/object-storage.md for the settings and variables of a bucket")
	}
	return bucket, nil
}

// explainBucket replaces the hint of an error that came from a bucket, because the default ones are about brokers.
func explainBucket(err error) error {
	if !archive.IsBucketError(err) {
		return err
	}
	return withHint(err, "check the bucket's name, endpoint, region, credentials and permissions; running the command again resumes it")
}
