package s3

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/lifecycle"

	"github.com/quirelog/quire/internal/storage/objstore"
)

// Warnings implements [objstore.Inspector]. It reads the bucket's versioning state and its lifecycle rules.
func (b *Bucket) Warnings(ctx context.Context) (warnings []string) {
	var versioning minio.BucketVersioningConfiguration
	versioningErr := b.retry(ctx, objstore.OpStat, "", func(q *request) (err error) {
		versioning, err = b.core.GetBucketVersioning(q.ctx, b.name)
		return err
	})
	var rules []lifecycle.Rule
	rulesErr := b.retry(ctx, objstore.OpStat, "", func(q *request) error {
		config, err := b.core.GetBucketLifecycle(q.ctx, b.name)
		if err == nil {
			rules = slices.DeleteFunc(config.Rules, func(r lifecycle.Rule) bool { return r.Status != "Enabled" })
		} else if minio.ToErrorResponse(err).Code == "NoSuchLifecycleConfiguration" {
			return nil
		}
		return err
	})
	if versioningErr == nil && b.keepsVersions(versioning) && !slices.ContainsFunc(rules, b.expiresVersions) {
		state, rule := strings.ToLower(versioning.Status), b.describeVersionRule()
		if rulesErr == nil {
			warnings = append(warnings, fmt.Sprintf("versioning is %s on bucket %s, and no lifecycle rule removes all old versions, "+
				"so deleted objects stay and the bucket never shrinks: add %s", state, b.name, rule))
		} else {
			warnings = append(warnings, fmt.Sprintf("versioning is %s on bucket %s, and its lifecycle rules could not be read: "+
				"the bucket never shrinks unless it has %s", state, b.name, rule))
		}
	}
	if i := slices.IndexFunc(rules, b.expiresObjects); i >= 0 {
		warnings = append(warnings, fmt.Sprintf("lifecycle rule %q of bucket %s deletes current objects under %v, "+
			"including those that are still needed: remove its expiration, or limit it to another prefix", rules[i].ID, b.name, b))
	}
	if i := slices.IndexFunc(rules, b.archivesObjects); i >= 0 {
		warnings = append(warnings, fmt.Sprintf("lifecycle rule %q of bucket %s moves objects under %v to the storage class %s, "+
			"in which they cannot be read: remove its transition or limit it to another prefix, and restore the objects that it has moved",
			rules[i].ID, b.name, b, rules[i].Transition.StorageClass))
	}
	return warnings
}

func (b *Bucket) describeVersionRule() string {
	scope := "the whole bucket"
	if b.prefix != "" {
		scope = "the prefix " + b.prefix
	}
	return "a rule for " + scope + " that expires noncurrent versions after some days (NoncurrentVersionExpiration, " +
		"without NewerNoncurrentVersions) and removes expired delete markers"
}

// keepsVersions reports whether deleted objects under the prefix can stay as noncurrent versions. Suspending
// versioning keeps the versions that exist. MinIO can exclude prefixes from versioning.
func (b *Bucket) keepsVersions(v minio.BucketVersioningConfiguration) bool {
	return (v.Enabled() || v.Suspended()) && !slices.ContainsFunc(v.ExcludedPrefixes, func(p minio.ExcludedPrefix) bool {
		return strings.HasPrefix(b.prefix, strings.TrimSuffix(p.Prefix, "*"))
	})
}

// expiresVersions reports whether a rule removes every noncurrent version under the prefix. A rule that retains some
// versions of each object does not, because most objects are written once.
func (b *Bucket) expiresVersions(r lifecycle.Rule) bool {
	f, e := r.RuleFilter, r.NoncurrentVersionExpiration
	bySize := max(f.ObjectSizeLessThan, f.ObjectSizeGreaterThan, f.And.ObjectSizeLessThan, f.And.ObjectSizeGreaterThan) > 0
	expires := e.NoncurrentDays > 0 && e.NewerNoncurrentVersions == 0 || r.DelMarkerExpiration.Days > 0
	return expires && !bySize && !needsTags(r) && strings.HasPrefix(b.prefix, rulePrefix(r))
}

// expiresObjects reports whether a rule deletes the current objects under the prefix. A rule for a longer prefix
// is taken to be meant for other data.
func (b *Bucket) expiresObjects(r lifecycle.Rule) bool {
	expires := !r.Expiration.IsDaysNull() || !r.Expiration.IsDateNull()
	return expires && !needsTags(r) && strings.HasPrefix(b.prefix, rulePrefix(r))
}

// archivesObjects reports whether a rule moves the current objects under the prefix to a storage class from which they
// must be restored before a read. Of a rule's transitions, minio-go keeps only the last, which is usually the coldest.
func (b *Bucket) archivesObjects(r lifecycle.Rule) bool {
	class := r.Transition.StorageClass
	return (class == "GLACIER" || class == "DEEP_ARCHIVE") && !needsTags(r) && strings.HasPrefix(b.prefix, rulePrefix(r))
}

// needsTags reports whether a rule applies only to tagged objects. This package sets no tags.
func needsTags(r lifecycle.Rule) bool {
	return !r.RuleFilter.Tag.IsEmpty() || len(r.RuleFilter.And.Tags) > 0
}

// rulePrefix returns a rule's prefix, which is in one of three places.
func rulePrefix(r lifecycle.Rule) string {
	return r.Prefix + r.RuleFilter.Prefix + r.RuleFilter.And.Prefix
}
