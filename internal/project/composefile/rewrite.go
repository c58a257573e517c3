package composefile

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/format"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/schema"
)

// field is the place of a YAML node in a Compose file.
type field struct {
	file      string
	line      int
	keys      []string // such as services, web, ports, 0
	values    types.Mapping
	inherited bool     // the node belongs to a service that is being extended
	expanding []string // the variables whose defaults are being expanded
}

func (f field) keyPath() string { return strings.Join(f.keys, ".") }

func (f field) position() string { return f.file + ":" + strconv.Itoa(f.line) }

func (f field) child(key string, line int) field {
	f.keys, f.line = append(slices.Clip(f.keys), key), line
	return f
}

// is reports whether the keys match a pattern, in which "*" is any key.
func (f field) is(pattern ...string) bool {
	return slices.EqualFunc(f.keys, pattern, func(key, want string) bool { return want == "*" || key == want })
}

// inService reports whether the field is at or below some keys of a service.
func (f field) inService(keys ...string) bool {
	return len(f.keys) >= 2+len(keys) && f.keys[0] == "services" && slices.Equal(f.keys[2:2+len(keys)], keys)
}

// isIgnored reports whether a key has no effect on the module, so that its variables must not count.
func (f field) isIgnored() bool {
	last := f.keys[len(f.keys)-1]
	return len(f.keys) == 1 && (slices.Contains([]string{"name", "version", "include"}, last) || strings.HasPrefix(last, "x-"))
}

// maxDepth is more than any Compose key needs.
const maxDepth = 32

func (s *parseState) addErrorAt(f field, format string, args ...any) {
	if len(s.errs) < schema.MaxErrors {
		s.errs = appendUnique(s.errs, f.position()+": "+f.keyPath()+": "+fmt.Sprintf(format, args...))
	}
}

// rewrite copies a YAML tree without aliases, variables and Coolify's keys, and records the position of each key.
func (p *project) rewrite(n *yaml.Node, f field) *yaml.Node {
	n, f.line = cmp.Or(n.Alias, n), cmp.Or(f.line, n.Line)
	if keyPath := f.keyPath(); len(f.keys) > 0 && p.budget.spend(len(keyPath)+len(n.Value), f.position()) == nil {
		if !f.inherited || p.positions[keyPath] == "" {
			p.positions[keyPath] = f.position()
		}
	}
	if len(f.keys) > maxDepth {
		p.addErrorAt(f, "is nested more than %d levels deep", maxDepth)
	}
	if p.budget.spend(nodeCost/2, f.position()) != nil || len(f.keys) > maxDepth {
		return stringNode("")
	}
	if p.isCoolify {
		n = spliceMergedList(n)
	}
	out := &yaml.Node{Kind: n.Kind, Tag: n.Tag}
	switch n.Kind {
	case yaml.SequenceNode:
		for i, item := range n.Content {
			out.Content = append(out.Content, p.rewrite(item, f.child(strconv.Itoa(i), item.Line)))
		}
	case yaml.MappingNode:
		p.rewriteEntries(n, f, out, map[string]bool{})
	default:
		return p.rewriteScalar(n, f)
	}
	return out
}

// rewriteEntries adds a mapping's own entries to out, and then those that it merges with "<<".
func (p *project) rewriteEntries(n *yaml.Node, f field, out *yaml.Node, seen map[string]bool) {
	if n.Kind != yaml.MappingNode {
		p.addErrorAt(f, `"<<" merges only mappings; write the entries as NAME: VALUE, or use the alias as the whole value`)
		return
	}
	var merged []*yaml.Node
	own := map[string]bool{}
	for i := 1; i < len(n.Content); i += 2 {
		key, value := cmp.Or(n.Content[i-1].Alias, n.Content[i-1]), cmp.Or(n.Content[i].Alias, n.Content[i])
		at := f.child(key.Value, key.Line)
		switch {
		case key.Value == "<<" && value.Kind == yaml.SequenceNode:
			merged = append(merged, value.Content...)
		case key.Value == "<<":
			merged = append(merged, value)
		case own[key.Value]:
			p.addErrorAt(at, "is defined twice; remove one")
		case at.is("*", "*", "develop"): // compose-go would look for its paths on this machine
			p.addWarning(at.keyPath(), "not imported: %s", unsupportedKeyHints[key.Value])
		case !seen[key.Value] && !at.isIgnored() && !p.takeCoolifyKey(at, value, n):
			out.Content = append(out.Content, stringNode(key.Value), p.rewrite(value, at))
		}
		own[key.Value], seen[key.Value] = true, true
	}
	for _, other := range merged {
		p.rewriteEntries(cmp.Or(other.Alias, other), f, out, seen)
	}
}

func (p *project) rewriteScalar(n *yaml.Node, f field) *yaml.Node {
	tag := n.ShortTag()
	isText := tag == "!!str" || tag == "!!timestamp" || tag == "!override"
	isEntry := f.is("services", "*", "environment", "*") || f.is("services", "*", "build", "args", "*")
	out := stringNode("")
	switch key := f.keys[len(f.keys)-1]; {
	case isEntry && isText && isIndex(key):
		name, value, hasValue := strings.Cut(n.Value, "=")
		if strings.Contains(name, "$") { // the name is part of what is built
			name, value, hasValue = strings.Cut(p.interpolate(n.Value, f, UseOther), "=")
			value = strings.ReplaceAll(value, "$", "$$")
		}
		out.Value = name
		if text, set := p.interpolateEntry(name, value, hasValue, f); set {
			out.Value += "=" + text
		}
	case isEntry && (isText || tag == "!!null"):
		var set bool
		if out.Value, set = p.interpolateEntry(key, n.Value, isText, f); !set {
			return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null"}
		}
	case isText:
		out.Value = p.interpolate(n.Value, f, f.use())
		p.checkShortSyntax(out, f)
		if source, _, _ := strings.Cut(out.Value, ":"); f.inService("volumes") && strings.HasPrefix(path.Clean(source), "..") {
			p.parentPaths = append(p.parentPaths, absolutePath(p.dir, source))
		}
	default:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: n.Tag, Style: n.Style, Value: n.Value}
	}
	if tag == "!override" {
		out.Tag = tag
	}
	return out
}

func isIndex(key string) bool { return key != "" && strings.Trim(key, "0123456789") == "" }

// checkShortSyntax checks a port or mount, for which compose-go's errors name no key.
func (p *project) checkShortSyntax(n *yaml.Node, f field) {
	var err error
	switch {
	case f.is("services", "*", "ports", "*"):
		if p.budget.spend(portRangesSize(n), f.position()) == nil {
			_, err = types.ParsePortConfig(n.Value)
		}
	case f.is("services", "*", "volumes", "*"):
		_, err = format.ParseVolume(n.Value)
	}
	if err == nil {
		return
	}
	for _, v := range cmp.Or(p.source, &sourceProject{}).result.Variables {
		if v.Where == f.position() && !v.HasDefault {
			p.addErrorAt(f, "%v; %s", err, howToFix(v.Name))
			return
		}
	}
	p.addErrorAt(f, "%v", err)
}
