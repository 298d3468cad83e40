// Package yamlfile reads and writes the YAML of the files that operators keep in version control: the access file and
// the topic file. Values are read as text, so a name such as 007 or no keeps its spelling. Errors have the code
// status.InvalidArgument, name the line, and never repeat a token that was pasted into the file.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sort"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
	"golang.org/x/text/encoding/unicode"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/status"
)

// Format describes a kind of file.
type Format struct {
	// Name is what errors call such a file, and Export is the command that writes one.
	Name, Export string
	// MaxBytes limits the size of a file. Parsing can take a hundred times as much memory.
	MaxBytes int
}

// Decode returns the root of the file's only document.
func (f Format) Decode(content []byte) (*yaml.Node, error) {
	if len(content) > f.MaxBytes {
		return nil, status.New(status.InvalidArgument, "the %s must be at most %d bytes, got %d: split it", f.Name, f.MaxBytes, len(content))
	}
	content, err := toUTF8(content)
	if err != nil {
		return nil, err
	}
	docs, err := documents(content)
	switch {
	case err != nil:
		return nil, status.New(status.InvalidArgument, "the %s is not valid YAML: %s", f.Name, explainSyntaxError(content, err))
	case len(docs) == 0:
		// An empty file is more likely the result of a failed command than a request.
		return nil, status.New(status.InvalidArgument, "the %s is empty: start from the output of `%s`", f.Name, f.Export)
	case len(docs) > 1:
		return nil, Errorf(docs[1].Line, "the file has a second document: join them, or apply each as its own file")
	}
	root := docs[0].Content[0]
	return root, checkExpansion(root, 0, new(2*f.MaxBytes))
}

// toUTF8 converts UTF-16 with a byte order mark, which Windows PowerShell writes, and rejects other encodings.
func toUTF8(content []byte) ([]byte, error) {
	if bytes.HasPrefix(content, []byte{0xff, 0xfe}) || bytes.HasPrefix(content, []byte{0xfe, 0xff}) {
		if decoded, err := unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Bytes(content); err == nil {
			content = decoded
		}
	}
	number := 0
	for line := range bytes.Lines(content) {
		if number++; !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			return nil, Errorf(number, "the text is not UTF-8: save the file as UTF-8")
		}
	}
	return content, nil
}

// documents returns the documents of a file that are not empty.
func documents(content []byte) (docs []*yaml.Node, err error) {
	for in := yaml.NewDecoder(bytes.NewReader(content)); ; {
		doc := &yaml.Node{}
		switch err := in.Decode(doc); {
		case errors.Is(err, io.EOF):
			return docs, nil
		case err != nil:
			return nil, err
		case !isNull(doc.Content[0]):
			docs = append(docs, doc)
		}
	}
}

var parserPrefix = regexp.MustCompile(`^yaml: (line \d+: )?`)

// explainSyntaxError returns the line, the cause and a remedy for an error of the parser.
func explainSyntaxError(content []byte, failure error) string {
	line := errorLine(content, failure)
	// Text from a web page has no-break spaces. The parser takes one for a letter, and may notice only in the next line.
	lines := bytes.SplitN(content, []byte("\n"), line+1)
	for i := max(line-2, 0); i < line; i++ {
		if bytes.ContainsRune(lines[i], '\u00a0') {
			return fmt.Sprintf("line %d: replace its no-break space (U+00A0) with a space", i+1)
		}
	}
	return fmt.Sprintf("line %d: %s; indent with spaces, and quote a value that starts with * or @",
		line, parserPrefix.ReplaceAllString(Message(failure), ""))
}

// errorLine returns the line that causes a syntax error: the last line of the shortest prefix of the file that fails in
// the same way. The parser's own number is often missing, or that of the enclosing mapping, thousands of lines earlier.
func errorLine(content []byte, failure error) int {
	var ends []int
	end := 0
	for line := range bytes.Lines(content) {
		end += len(line)
		ends = append(ends, end)
	}
	return 1 + sort.Search(len(ends)-1, func(i int) bool {
		_, err := documents(content[:ends[i]])
		return err != nil && err.Error() == failure.Error()
	})
}

// maxDepth exceeds the nesting of any valid file. It stops an alias that contains itself.
const maxDepth = 16

// checkExpansion subtracts the size of the YAML node n, with its aliases expanded, from the budget, and fails
// once the budget is used up. Without this check, nested aliases would let a small file take any amount of
// memory and time.
func checkExpansion(n *yaml.Node, depth int, budget *int) error {
	line := n.Line
	n = resolveAlias(n)
	if *budget -= 1 + len(n.Value); *budget < 0 || depth > maxDepth {
		return Errorf(line, "the file is too large or too deeply nested once its aliases are expanded: use fewer aliases, or split it")
	}
	for _, child := range n.Content {
		if err := checkExpansion(child, depth+1, budget); err != nil {
			return err
		}
	}
	return nil
}

// Errorf returns an error about a line of the file.
func Errorf(line int, format string, args ...any) error {
	return status.New(status.InvalidArgument, "line %d: %s", line, acl.Redact(fmt.Sprintf(format, args...)))
}

// Message returns the text of err without its code, and without any token that was pasted into the file.
func Message(err error) string {
	if coded, ok := errors.AsType[*status.Error](err); ok {
		return acl.Redact(coded.Message)
	}
	return acl.Redact(err.Error())
}
