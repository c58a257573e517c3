package userdata

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/yamlerror"
)

// safeTags are the tags that PyYAML's safe_load knows.
var safeTags = strings.Fields("!!null !!bool !!int !!float !!binary !!timestamp !!omap !!pairs !!set !!str !!seq !!map !!merge")

// parseCloudConfig returns the top-level mapping, or nil if there are only comments.
func parseCloudConfig(text string) (*yaml.Node, error) {
	root, err := parseStrictYAML(text)
	switch {
	case err != nil:
		return nil, err
	case root == nil || root.ShortTag() == "!!null":
		return nil, nil
	case root.Kind != yaml.MappingNode:
		return nil, fmt.Errorf("line %d: expected a key, such as runcmd", root.Line)
	}
	for entry := range slices.Chunk(root.Content, 2) {
		if key := entry[0].Value; key != "runcmd" && key != "bootcmd" {
			continue
		}
		for _, command := range entry[1].Content {
			if command.Kind == yaml.MappingNode {
				return nil, fmt.Errorf(`line %d: quote this command, because ": " makes it a mapping`, command.Line)
			}
		}
	}
	return root, nil
}

func parseStrictYAML(text string) (*yaml.Node, error) {
	isControl := func(r rune) bool { return unicode.IsControl(r) && r != '\t' && r != '\r' }
	for i, line := range strings.Split(text, "\n") {
		if !utf8.ValidString(line) || strings.ContainsFunc(line, isControl) {
			return nil, fmt.Errorf("line %d: has a control character, or is not UTF-8", i+1)
		}
	}
	root, err := parseYAML(text)
	if err != nil {
		return nil, err
	}
	anchors := map[string]bool{}
	for _, n := range nodesOf(root) {
		if anchors[n.Anchor] {
			return nil, fmt.Errorf("line %d: the anchor &%s is already defined", n.Line, n.Anchor)
		}
		anchors[n.Anchor] = n.Anchor != ""
		if err := checkNode(n); err != nil {
			return nil, err
		}
	}
	return root, checkTabs(text)
}

// parseYAML returns the root of the only document, or nil if there is none.
func parseYAML(text string) (root *yaml.Node, _ error) {
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, yamlerror.WithStart(err)
		case root != nil:
			return nil, fmt.Errorf("line %d: a second YAML document starts; remove the ---", document.Line)
		}
		root = document.Content[0]
	}
}

// nodesOf lists a tree's nodes in the order of the text. It does not follow aliases.
func nodesOf(root *yaml.Node) (nodes []*yaml.Node) {
	var visit func(*yaml.Node)
	visit = func(n *yaml.Node) {
		nodes = append(nodes, n)
		for _, child := range n.Content {
			visit(child)
		}
	}
	if root != nil {
		visit(root)
	}
	return nodes
}

func isUnquoted(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Style == 0 }

var (
	anchorPattern = regexp.MustCompile(`^[\w-]*$`)
	datePattern   = regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)
)

func checkNode(n *yaml.Node) error {
	if !anchorPattern.MatchString(n.Anchor) {
		return fmt.Errorf("line %d: invalid anchor; quote a value that starts with &", n.Line)
	}
	if isUnquoted(n) && datePattern.MatchString(n.Value) {
		if _, err := time.Parse(time.DateOnly, n.Value); err != nil {
			return fmt.Errorf("line %d: %s is not a valid date; correct or quote it", n.Line, n.Value)
		}
	}
	if n.Style&yaml.TaggedStyle != 0 && !slices.Contains(safeTags, n.ShortTag()) {
		return fmt.Errorf("line %d: unknown tag %s; quote a value that starts with an exclamation mark", n.Line, n.Tag)
	}
	keyLines := map[string]int{}
	for i, child := range n.Content {
		isKey := n.Kind == yaml.MappingNode && i%2 == 0
		isReserved := !isKey && (child.Value == "=" || child.Value == "<<")
		breaksFlow := n.Style&yaml.FlowStyle != 0 && (strings.Contains(child.Value, "?") || strings.Trim(child.Value, ":") != child.Value)
		switch {
		case isUnquoted(child) && (isReserved || breaksFlow):
			return fmt.Errorf("line %d: quote %q", child.Line, child.Value)
		case isKey && isUnquoted(child) && child.Value == "<<" && n.Content[i+1].Kind == yaml.ScalarNode:
			return fmt.Errorf("line %d: << needs a mapping, such as *name", child.Line)
		case !isKey || child.Kind == yaml.AliasNode || child.Value == "<<":
		case child.Kind != yaml.ScalarNode:
			return fmt.Errorf("line %d: a key must be text; quote a value that starts with { or [", child.Line)
		case keyLines[child.Value] != 0:
			return fmt.Errorf("line %d: the key %q would replace the one on line %d; merge them", child.Line, child.Value, keyLines[child.Value])
		default:
			keyLines[child.Value] = child.Line
		}
	}
	return nil
}

// checkTabs allows tabs only in comments, quotes and blocks, as PyYAML does. Only there can any character replace one.
func checkTabs(text string) error {
	const substitute, problem = "\U0010fffd", "a tab outside quotes; use spaces"
	if !strings.Contains(text, "\t") {
		return nil
	}
	root, err := parseYAML(strings.ReplaceAll(text, "\t", substitute))
	if err != nil {
		return fmt.Errorf("%s (%w)", problem, err)
	}
	for _, n := range nodesOf(root) {
		if isUnquoted(n) && strings.Contains(n.Value, substitute) {
			return fmt.Errorf("line %d: %s", n.Line, problem)
		}
	}
	return nil
}
