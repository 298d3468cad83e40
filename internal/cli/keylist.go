package cli

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io"
	"slices"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/record"
)

// keyListFlags selects the keys to erase. No error quotes a key, since the output of scripts ends up in logs.
type keyListFlags struct {
	file, encoding string
	base64         bool
}

func (f *keyListFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.file, "keys-from", "", "read one key per line from this file, or from stdin for -")
	flags.StringVar(&f.encoding, "encoding", "", "character encoding of a file that is not UTF-8, such as windows-1252; "+binaryEncoding+" keeps the raw bytes")
	flags.BoolVar(&f.base64, "base64", false, "the keys are in base64, as JSON output shows binary keys")
}

// keyList returns the distinct keys in the arguments and the file.
func (a *app) keyList(f *keyListFlags, args []string) (keys [][]byte, err error) {
	if f.file != "" {
		if keys, err = a.readKeyFile(f); err != nil {
			return nil, err
		}
	} else if f.encoding != "" {
		return nil, usage("--encoding requires --keys-from")
	}
	for i, arg := range args {
		if arg == "" && !f.base64 { // usually a variable that is not set
			return nil, withHint(usage("key %d is empty", i+1), "to erase the records whose key is empty, add --base64")
		}
		key, err := f.decode([]byte(arg))
		if err != nil {
			return nil, usage("key %d is not valid base64", i+1)
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, withHint(usage("there is no key to erase"), "pass keys after the topic, or a file with one key per line in --keys-from")
	}
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal), nil
}

func (f *keyListFlags) decode(text []byte) ([]byte, error) {
	if f.base64 {
		return base64.StdEncoding.AppendDecode([]byte{}, bytes.TrimSpace(text))
	}
	return bytes.Clone(text), nil
}

func (a *app) readKeyFile(f *keyListFlags) (keys [][]byte, err error) {
	in, err := a.open([]string{f.file})
	if err != nil {
		return nil, err
	}
	defer in.Close()
	text, err := newDecoder(in, f.encoding)
	if err != nil {
		return nil, err
	}
	lines := newLineReader(text)
	for lines.cr = f.encoding != binaryEncoding; ; {
		line, err := lines.next(maxLine)
		switch {
		case errors.Is(err, io.EOF):
			return keys, nil
		case err != nil:
			return nil, err
		case len(bytes.TrimSpace(line)) == 0:
			continue
		case len(keys) == catalog.MaxErasingKeys:
			return nil, withHint(usage("the file has more than %d keys", len(keys)), "split it, and erase one part after the other")
		}
		key, err := f.parseLine(lines.line, chomp(line))
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
}

// parseLine rejects a line that an editor or a spreadsheet has probably altered. Its erasure would succeed, and remove nothing.
func (f *keyListFlags) parseLine(number uint64, line []byte) ([]byte, error) {
	const verbatim = "remove them, or use --encoding " + binaryEncoding + " if they are part of the key"
	key, err := f.decode(line)
	switch {
	case err != nil:
		return nil, usage("line %d is not valid base64", number)
	case len(key) > record.MaxKey:
		return nil, usage("line %d has %d bytes, but a key has at most %d", number, len(key), record.MaxKey)
	case f.base64 || f.encoding == binaryEncoding:
	case !utf8.Valid(key):
		return nil, withHint(usage("line %d is not valid UTF-8", number), "set --encoding, such as windows-1252, or %s to keep the raw bytes", binaryEncoding)
	case len(bytes.TrimSpace(key)) < len(key):
		return nil, withHint(usage("line %d begins or ends with spaces", number), verbatim)
	case key[0] == '"' && key[len(key)-1] == '"':
		return nil, withHint(usage("line %d is in quotes", number), verbatim)
	}
	return key, nil
}
