package s3

import (
	"cmp"
	"maps"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// section holds the settings of one section of an AWS configuration or credentials file. Names are in lower case, and
// a nested setting is named PARENT.CHILD.
type section map[string]string

// readSections parses an AWS configuration or credentials file. It skips lines that it does not understand. A general
// INI parser would quote such a line, which may be a secret, in its error.
func readSections(path string) (map[string]section, error) {
	text, err := os.ReadFile(path)
	if err == nil {
		text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text) // PowerShell writes UTF-16
	}
	if err != nil {
		return nil, err
	}
	sections, current := map[string]section{}, section{}
	// parent is the last setting without a value. The lines below it that are indented further are nested in it.
	parent, parentIndent := "", 0
	for line := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == '\n' || r == '\r' }) {
		content := strings.TrimSpace(withoutComment(line))
		indent := strings.Index(line, content)
		if header, ok := strings.CutPrefix(content, "["); ok {
			name := sectionName(header)
			if sections[name] == nil {
				sections[name] = section{}
			}
			current, parent = sections[name], ""
			continue
		}
		at := strings.IndexAny(content, "=:")
		if at < 0 {
			continue
		}
		name, value := strings.ToLower(strings.TrimSpace(content[:at])), strings.TrimSpace(content[at+1:])
		switch {
		case parent != "" && indent > parentIndent:
			name = parent + "." + name
		case value == "":
			parent, parentIndent = name, indent
		default:
			parent = ""
		}
		current[name] = unquote(value)
	}
	return sections, nil
}

// withoutComment removes a comment, which starts with # or ; at the start of the line or after white space.
func withoutComment(line string) string {
	for i, r := range line {
		if (r == '#' || r == ';') && (i == 0 || line[i-1] == ' ' || line[i-1] == '\t') {
			return line[:i]
		}
	}
	return line
}

// sectionName returns the name in a section's header, with single spaces and without quotes. header follows the "[".
func sectionName(header string) string {
	header, _, _ = strings.Cut(header, "]")
	kind, name, _ := strings.Cut(strings.Join(strings.Fields(header), " "), " ")
	return strings.TrimSpace(kind + " " + unquote(name))
}

func unquote(s string) string {
	if n := len(s); n >= 2 && s[0] == s[n-1] && (s[0] == '"' || s[0] == '\'') {
		return s[1 : n-1]
	}
	return s
}

// sharedConfig is the AWS configuration file, seen from one profile.
type sharedConfig struct {
	path     string
	sections map[string]section
	profile  section
}

// readSharedConfig reads the configuration file. A file that is missing or belongs to another user counts as empty.
func readSharedConfig(path, profile string) (sharedConfig, error) {
	sections, err := readSections(path)
	if err != nil && !os.IsNotExist(err) && !os.IsPermission(err) {
		return sharedConfig{}, invalid("read the AWS configuration file: %w", err)
	}
	c := sharedConfig{path: path, sections: sections, profile: section{}}
	if profile == defaultProfile {
		maps.Copy(c.profile, sections[defaultProfile])
	}
	maps.Copy(c.profile, sections["profile "+profile])
	return c, nil
}

// endpoint returns the S3 endpoint that the environment or the file configures, in the order of the AWS SDKs, or "".
// A services section that cannot be used is an error, because the requests would go to another store.
func (c sharedConfig) endpoint(getenv func(string) string) (string, error) {
	ignore := cmp.Or(getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), c.profile["ignore_configured_endpoint_urls"])
	if strings.EqualFold(ignore, "true") {
		return "", nil
	}
	if url := cmp.Or(getenv("AWS_ENDPOINT_URL_S3"), getenv("AWS_ENDPOINT_URL")); url != "" {
		return url, nil
	}
	name := c.profile["services"]
	services, found := c.sections["services "+name]
	switch {
	case name != "" && !found:
		return "", invalid("%s: the profile has services = %s, but there is no section [services %[2]s]", c.path, name)
	case services["s3.endpoint_url"] == "" && (services["endpoint_url"] != "" || services["s3"] != ""):
		return "", invalid("%s: in [services %s], endpoint_url must be on an indented line below `s3 =`", c.path, name)
	}
	// The SDKs ignore an endpoint below `s3 =` in the profile itself, but several stores document that form for a plugin
	// of the AWS CLI. Its user does not mean Amazon S3.
	return cmp.Or(services["s3.endpoint_url"], c.profile["endpoint_url"], c.profile["s3.endpoint_url"]), nil
}
