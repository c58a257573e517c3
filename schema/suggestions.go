package schema

import (
	"cmp"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"math"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Users often write Docker Compose syntax in module.json out of habit. The functions in this file convert
// such values so that errors can suggest the correct form.

// maxSuggestionBytes limits the length of a suggestion in an error message.
const maxSuggestionBytes = 300

// suggestValue returns an example of valid JSON to show in an error message. It builds the example by
// converting the user's value n to the expected structure s. It returns "" if it has no suggestion.
func (c *checker) suggestValue(n *jsonNode, s *jsonShape) string {
	if c.document != documentModule || s == nil || (matchesShape(n, s) && n.key != "test") {
		return ""
	}
	if form := formatSuggestedValueAsJSON(c.convertComposeValue(n, s)); form != "" {
		return form
	}
	return fallbackExamples[s.goType]
}

// fallbackExamples holds the example that an error message shows when a Docker Compose value, such as a port
// range, cannot be converted to module.json syntax.
var fallbackExamples = map[reflect.Type]string{
	reflect.TypeFor[Port]():  `for example {"container": 80, "host": 8080}`,
	reflect.TypeFor[Mount](): `for example {"source": "/srv/web", "target": "/data"}`,
}

// identifierFields lists the JSON fields that hold identifiers. For a number in a string field, the error
// normally suggests adding quotes. These fields get no such hint, because "123" is not a valid identifier.
var identifierFields = []string{"name", "kind", "type", "id"}

func formatSuggestedValueAsJSON(value any) string {
	if value == nil {
		return ""
	}
	text, err := json.Marshal(value, jsonv1.DefaultOptionsV1(), jsontext.EscapeForHTML(false), jsontext.SpaceAfterColon(true), jsontext.SpaceAfterComma(true))
	if err != nil || len(text) > maxSuggestionBytes {
		return ""
	}
	return string(text)
}

// suggestionSuffix returns the text to append to an error message, or "" if there is no suggestion.
func suggestionSuffix(suggestion string) string {
	if suggestion == "" {
		return ""
	}
	return "; write " + suggestion
}

// suggestRestartPolicy returns the module.json equivalent of a Docker Compose restart policy, or "".
func (c *checker) suggestRestartPolicy(n *jsonNode) string {
	if c.document != documentModule || n.key != "restart" {
		return ""
	}
	return formatSuggestedValueAsJSON(convertRestartPolicy(n))
}

// matchesShape reports whether n and its elements have the JSON kinds that s requires.
func matchesShape(n *jsonNode, s *jsonShape) bool {
	return s.kind.acceptsJSONKind(n.kind) &&
		(s.elem == nil || !slices.ContainsFunc(n.children, func(child *jsonNode) bool { return !matchesShape(child, s.elem) }))
}

// convertComposeValue converts a value from Docker Compose syntax to the module.json type that s describes.
// It returns nil if no conversion is known.
func (c *checker) convertComposeValue(n *jsonNode, s *jsonShape) any {
	scalar := n.kind == '"' || n.kind == '0'
	switch {
	case scalar && s.goType == reflect.TypeFor[Port]():
		return parseComposePort(n.text)
	case n.kind == '"' && s.goType == reflect.TypeFor[Mount]():
		return parseComposeMount(n.text)
	case n.kind == '"' && s.goType == reflect.TypeFor[Artifact]():
		return Artifact{Kind: KindUpstream, Reference: withDefaultTag(n.text)}
	case n.kind == '"' && s.shorthand:
		return n.text
	case s.kind == shapeList:
		return c.convertToList(n, s.elem)
	case s.kind == shapeMap && s.elem.kind == shapeString:
		return convertToStringMap(n)
	case s.kind == shapeString && !slices.Contains(identifierFields, n.key):
		return suggestStringValue(n)
	case n.kind == '"' && (s.kind == shapeInteger || s.kind == shapeNumber):
		return parseSizeOrDuration(n.key, n.text, s.kind)
	}
	return nil
}

// withDefaultTag appends ":latest" to an image reference that has no tag or digest.
func withDefaultTag(image string) string {
	if strings.ContainsAny(path.Base(image), ":@") {
		return image
	}
	return image + ":latest"
}

// convertToList converts a Docker Compose value to a module.json list. The value may be a list, a command
// line, a single item, or a depends_on map of names to conditions.
func (c *checker) convertToList(n *jsonNode, elem *jsonShape) any {
	var list []any
	switch {
	case n.kind == '"' && elem.kind == shapeString:
		return splitCommandLine(n.text)
	case n.kind == '{' && elem.kind == shapeString:
		for _, child := range n.children {
			list = append(list, child.key)
		}
	case n.kind == '[':
		for _, child := range n.children {
			list = append(list, c.convertComposeValue(child, elem))
		}
		if n.key == "test" && len(list) > 1 && list[0] == "CMD" {
			list = list[1:]
		} else if n.key == "test" && len(list) == 2 && list[0] == "CMD-SHELL" {
			list = []any{"/bin/sh", "-c", list[1]}
		}
	case n.kind != '{':
		list = append(list, c.convertComposeValue(n, elem))
	}
	for _, item := range list {
		if item == nil {
			return nil
		}
	}
	if len(list) == 0 {
		return nil
	}
	return list
}

// splitCommandLine converts a command line to arguments. A line that uses shell syntax is wrapped in sh -c.
func splitCommandLine(line string) any {
	if strings.ContainsAny(line, "'\"\\`$&|;<>()*?[]#~\n") {
		return []string{"/bin/sh", "-c", line}
	}
	if words := strings.Fields(line); len(words) > 0 {
		return words
	}
	return nil
}

// convertToStringMap converts a JSON list of NAME=value entries, or an object with scalar values, to a map of
// strings. It returns nil if that is not possible.
func convertToStringMap(n *jsonNode) any {
	values := map[string]any{}
	for _, child := range n.children {
		name, value := child.key, suggestStringValue(child)
		if n.kind == '[' {
			var hasValue bool
			// Suggest nothing for a NAME without a value: Docker Compose takes the value from the shell, and
			// module.json has no equivalent.
			if name, value, hasValue = strings.Cut(child.text, "="); !hasValue {
				return nil
			}
		}
		if value == nil {
			return nil
		}
		values[name] = value
	}
	if len(values) == 0 {
		return nil
	}
	return values
}

// suggestStringValue returns the string to suggest in place of a JSON scalar. It returns nil for null, arrays
// and objects.
func suggestStringValue(n *jsonNode) any {
	switch {
	case n.key == "restart" && n.kind != '0':
		return convertRestartPolicy(n)
	case n.kind == '"' || n.kind == '0':
		return n.text
	case n.kind == 't' || n.kind == 'f':
		return describeValue(n)
	}
	return nil
}

// convertRestartPolicy translates a Docker Compose restart policy. It also accepts false, because YAML parses
// an unquoted "no" as false.
func convertRestartPolicy(n *jsonNode) any {
	policy, _, _ := strings.Cut(n.text, ":")
	switch {
	case n.kind == 'f':
		return "no"
	case policy == "on-failure":
		return policy
	case policy == "unless-stopped":
		return "always"
	}
	return nil
}

// parseComposePort parses [[address:]host:]container[/protocol]. It returns nil for port ranges.
func parseComposePort(text string) any {
	text, protocol, _ := strings.Cut(text, "/")
	if protocol == "tcp" {
		protocol = ""
	}
	rest, container := splitAtLastColon(text)
	address, host := splitAtLastColon(rest)
	port := Port{Address: strings.Trim(address, "[]"), Protocol: protocol}
	var err error
	if port.Container, err = strconv.Atoi(container); err != nil {
		return nil
	}
	if port.Host, err = strconv.Atoi(cmp.Or(host, container)); err != nil {
		return nil
	}
	if port.Host == port.Container {
		port.Host = 0
	}
	return port
}

func splitAtLastColon(text string) (before, after string) {
	at := strings.LastIndexByte(text, ':')
	return text[:max(at, 0)], text[at+1:]
}

// parseComposeMount parses source:target[:options]. A source that is not an absolute path becomes a volume.
func parseComposeMount(text string) any {
	parts := strings.Split(text, ":")
	if len(parts) < 2 || len(parts) > 3 || !strings.HasPrefix(parts[1], "/") {
		return nil
	}
	mount := Mount{Source: parts[0], Target: parts[1]}
	if len(parts) == 3 {
		for option := range strings.SplitSeq(parts[2], ",") {
			mount.ReadOnly = mount.ReadOnly || option == "ro"
		}
	}
	if !strings.HasPrefix(mount.Source, "/") && !strings.HasPrefix(mount.Source, "${") {
		mount.Source, mount.Volume = "", cmp.Or(strings.TrimLeft(path.Base(mount.Source), ".~"), "data")
	}
	return mount
}

// parseSizeOrDuration parses a number with an optional unit. The result is in bytes for memory fields and in
// seconds otherwise.
func parseSizeOrDuration(field, text string, kind shapeKind) any {
	if n, err := strconv.ParseFloat(text, 64); err == nil {
		if kind == shapeInteger && n != math.Trunc(n) {
			return nil
		}
		return n
	}
	if field != "memory" && field != "shm-size" {
		if d, err := time.ParseDuration(text); err == nil && d >= time.Second {
			return int64(d / time.Second)
		}
		return nil
	}
	number := strings.TrimRight(strings.ToLower(text), "ib")
	for unit, bits := range map[string]int{"k": 10, "m": 20, "g": 30} {
		if digits, ok := strings.CutSuffix(number, unit); ok {
			if n, err := strconv.ParseInt(digits, 10, 32); err == nil {
				return n << bits
			}
		}
	}
	return nil
}
