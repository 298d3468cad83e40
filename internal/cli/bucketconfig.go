package cli

import (
	"slices"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/storage/objstore/s3"
)

// bucketAccessSettings are the settings of serve that the backup commands need too.
var bucketAccessSettings = []string{"bucket-endpoint", "bucket-region", "bucket-credentials-file", "bucket-use-role"}

func addBucketAccessFlags(flags *pflag.FlagSet) {
	flags.String("config", "", "a broker's YAML configuration file, for the settings of a bucket")
	for _, s := range serveSettings() {
		if slices.Contains(bucketAccessSettings, s.name) {
			s.addFlag(flags)
		}
	}
}

// parseBucketAccess parses the settings that say how to reach the bucket at url.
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
func (a *app) openBucketAt(url string, flags *pflag.FlagSet) (*s3.Bucket, error) {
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

func (a *app) openBucket(cfg s3.Config) (*s3.Bucket, error) {
	cfg.Getenv = func(name string) string { return a.getenv(name, "") }
	bucket, err := s3.Open(cfg)
	if err != nil {
		return nil, withHint(err, "see docs/object-storage.md for the settings and variables of a bucket")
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
