package kafkagroup

import (
	"regexp"
	"regexp/syntax"
)

// maxPatternSize limits the bytes of a pattern, and its elements once the repetitions are written out. The time for a match is
// proportional to the latter.
const maxPatternSize = 4096

// CompilePattern returns a function that reports whether a subscription in RE2's syntax matches the whole name of a topic.
func CompilePattern(pattern string) (func(name string) bool, error) {
	tooLarge := reject(InvalidRegularExpression, "the pattern of a subscription must be at most %d bytes, also with its repetitions written out", maxPatternSize)
	if len(pattern) > maxPatternSize {
		return nil, tooLarge
	}
	if tree, err := syntax.Parse(pattern, syntax.Perl); err == nil && expandedSize(tree) > maxPatternSize {
		return nil, tooLarge
	}
	re, err := regexp.Compile(pattern)
	if err != nil {
		return nil, reject(InvalidRegularExpression, "the pattern of a subscription must have RE2's syntax: %.200q", err.Error())
	}
	re.Longest() // adding anchors to the text would change the meaning of some patterns
	return func(name string) bool { return re.FindString(name) == name }, nil
}

func expandedSize(re *syntax.Regexp) (n int) {
	if re.Op == syntax.OpLiteral {
		return len(re.Rune)
	}
	for _, sub := range re.Sub {
		n += expandedSize(sub)
	}
	return 1 + n*max(re.Min, re.Max, 1)
}
