package s3_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/testing/faults3"
)

func TestVersionedBucketWithoutExpiryCausesWarning(t *testing.T) {
	const (
		enabled = "<Status>Enabled</Status>"
		expiry  = "<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>"
		grows   = "never shrinks: add a rule for the prefix some/prefix/"
	)
	// A setting is the body of the response, or the code of an error.
	respond := func(w http.ResponseWriter, setting, format string) {
		if code, ok := map[string]int{"AccessDenied": 403, "NoSuchLifecycleConfiguration": 404, "NotImplemented": 501}[setting]; ok {
			w.WriteHeader(code)
			format = "<Error><Code>%s</Code></Error>"
		}
		fmt.Fprintf(w, format, setting)
	}
	moveTo := func(class string) string {
		return "<Transition><Days>30</Days><StorageClass>" + class + "</StorageClass></Transition>"
	}
	for _, c := range []struct{ versioning, rule, want string }{
		{"", "NoSuchLifecycleConfiguration", ""},
		{"AccessDenied", "AccessDenied", ""},
		{"NotImplemented", "NotImplemented", ""},
		{enabled, "NoSuchLifecycleConfiguration", grows},
		{"<Status>Suspended</Status>", "NoSuchLifecycleConfiguration", grows},
		{enabled + "<ExcludedPrefixes><Prefix>some/*</Prefix></ExcludedPrefixes>", "NoSuchLifecycleConfiguration", ""},
		{enabled, "AccessDenied", "could not be read"},
		{enabled, enabled + expiry, ""},
		{enabled, enabled + expiry + "<Filter><Prefix>some/prefix/</Prefix></Filter>", ""},
		{enabled, enabled + expiry + "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>", ""},
		{enabled, enabled + expiry + "<Prefix>other/</Prefix>", grows},
		{enabled, enabled + expiry + "<Filter><And><Prefix>some/prefix/recovery/</Prefix></And></Filter>", grows},
		{enabled, enabled + expiry + "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter>", grows},
		{enabled, enabled + expiry + "<Filter><ObjectSizeLessThan>100</ObjectSizeLessThan></Filter>", grows},
		{enabled, enabled + strings.Replace(expiry, "</NoncurrentDays>", "</NoncurrentDays><NewerNoncurrentVersions>1</NewerNoncurrentVersions>", 1), grows},
		{enabled, "<Status>Disabled</Status>" + expiry, grows},
		{"", enabled + "<ID>old</ID><Expiration><Days>30</Days></Expiration>", `rule "old" of bucket test deletes current objects`},
		{"", enabled + "<Prefix>other/</Prefix><Expiration><Days>30</Days></Expiration>", ""},
		{"", enabled + "<ID>cold</ID>" + moveTo("GLACIER"), `rule "cold" of bucket test moves objects`},
		{"", enabled + moveTo("STANDARD_IA") + moveTo("DEEP_ARCHIVE"), "DEEP_ARCHIVE, in which they cannot be read"},
		{"", enabled + moveTo("GLACIER_IR"), ""},
		{"", enabled + "<Prefix>other/</Prefix>" + moveTo("GLACIER"), ""},
		{"", enabled + strings.ReplaceAll(moveTo("GLACIER"), "Transition", "NoncurrentVersionTransition"), ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := open(t, config(faults3.Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Query().Has("versioning") {
					respond(w, c.versioning, "<VersioningConfiguration>%s</VersioningConfiguration>")
				} else {
					respond(w, c.rule, "<LifecycleConfiguration><Rule>%s</Rule></LifecycleConfiguration>")
				}
			}))))
			got := strings.Join(b.Warnings(t.Context()), "\n")
			if (got == "") != (c.want == "") || !strings.Contains(got, c.want) || strings.Contains(got, "\n") {
				t.Errorf("versioning %q and rule %q: got %q, want %q", c.versioning, c.rule, got, c.want)
			}
		})
	}
}
