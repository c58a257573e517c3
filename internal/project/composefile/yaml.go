package composefile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/yamlerror"
)

func parseYAML(text []byte) ([]*yaml.Node, error) {
	var documents []*yaml.Node
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return documents, nil
		} else if err != nil {
			return nil, explainSyntaxError(text, yamlerror.WithStart(err))
		}
		// Check for invisible characters even though parsing succeeded: YAML accepts a misplaced no-break
		// space as part of a key or value.
		for key, value := range mappingEntries(&document) {
			if cause := describeInvisibleCharacter(lineSyntax.FindString(value.Value)); cause != "" && value.Style == 0 && value.Line > key.Line {
				return nil, fmt.Errorf("line %d %s", value.Line, cause)
			}
			if cause := describeInvisibleCharacter(key.Value); cause != "" && key.Style == 0 {
				return nil, fmt.Errorf("line %d %s", key.Line, cause)
			}
		}
		documents = append(documents, document.Content...)
	}
}

// lineSyntax matches the start of a line up to its value: indentation, dash and key.
var lineSyntax = regexp.MustCompile(`^[\s\p{Z}\p{Cf}-]*([\w.-]+:[\p{Z}\p{Cf}]*)?`)

// explainSyntaxError adds the likely cause to a YAML parser error: a wrong encoding, an invisible character,
// a tab or a Markdown code fence.
func explainSyntaxError(text []byte, err error) error {
	if bytes.IndexByte(text, 0) >= 0 {
		return fmt.Errorf("the file is UTF-16 or binary; save it as UTF-8 (%w)", err)
	}
	for i, line := range strings.Split(string(text), "\n") {
		cause := describeInvisibleCharacter(lineSyntax.FindString(line))
		switch {
		case strings.HasPrefix(line, "```"):
			cause = "is a Markdown code fence; remove it"
		case !utf8.ValidString(line):
			cause = "is not valid UTF-8; save the file as UTF-8"
		case strings.HasPrefix(strings.TrimLeft(line, " "), "\t"):
			cause = "is indented with a tab; YAML needs spaces"
		}
		if cause != "" {
			return fmt.Errorf("line %d %s (%w)", i+1, cause, err)
		}
	}
	return err
}

func describeInvisibleCharacter(text string) string {
	for _, r := range text {
		switch {
		case r == '\u00a0', r == '\u202f':
			return fmt.Sprintf("has a no-break space (%U); replace it with an ordinary space", r)
		case r != ' ' && unicode.In(r, unicode.Z, unicode.Cf):
			return fmt.Sprintf("has an invisible character (%U); remove it", r)
		}
	}
	return ""
}

func encodeYAML(documents []*yaml.Node) ([]byte, error) {
	var text []byte
	for _, document := range documents {
		for _, n := range mappingEntries(document) {
			// Re-encoding the YAML must not change any value. To ensure that, write empty values, as in
			// {a: }, as an explicit null. Write folded strings (>) in double quotes.
			if n.ShortTag() == "!!null" && n.Kind == yaml.ScalarNode {
				n.Value = "null"
			} else if n.Style == yaml.FoldedStyle {
				n.Style = yaml.DoubleQuotedStyle
			}
		}
		encoded, err := yaml.Marshal(document)
		if err != nil {
			return nil, err
		}
		text = append(append(text, "---\n"...), encoded...)
	}
	return text, nil
}

// mappingEntries iterates over the keys and values of every mapping in the YAML tree n, at any depth.
func mappingEntries(n *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(key, value *yaml.Node) bool) { walkYAMLKeyValuePairs(n, yield) }
}

func walkYAMLKeyValuePairs(n *yaml.Node, yield func(key, value *yaml.Node) bool) bool {
	for i, child := range n.Content {
		if (n.Kind == yaml.MappingNode && i%2 == 1 && !yield(n.Content[i-1], child)) || !walkYAMLKeyValuePairs(child, yield) {
			return false
		}
	}
	return true
}

// mergedEntries iterates over a mapping's own entries, and then over those that it merges with "<<". An alias is
// replaced by its target. The caller must have checked the expanded size of n, which may be nil.
func mergedEntries(n *yaml.Node) iter.Seq2[string, *yaml.Node] {
	return func(yield func(string, *yaml.Node) bool) {
		for queue := []*yaml.Node{n}; n != nil && len(queue) > 0; queue = queue[1:] {
			next := cmp.Or(queue[0].Alias, queue[0])
			for i := 1; next.Kind == yaml.MappingNode && i < len(next.Content); i += 2 {
				key, value := cmp.Or(next.Content[i-1].Alias, next.Content[i-1]), cmp.Or(next.Content[i].Alias, next.Content[i])
				switch {
				case key.Value == "<<" && value.Kind == yaml.SequenceNode:
					queue = append(queue, value.Content...)
				case key.Value == "<<":
					queue = append(queue, value)
				case !yield(key.Value, value):
					return
				}
			}
		}
	}
}

// mappingValue returns the value of a key among the [mergedEntries] of n, or nil.
func mappingValue(n *yaml.Node, key string) *yaml.Node {
	for name, value := range mergedEntries(n) {
		if name == key {
			return value
		}
	}
	return nil
}
