package schema

import (
	"cmp"
	"math"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	jsonv1 "github.com/go-json-experiment/json/v1"
)

// Compose files say much of what a module.json says in another form, which people write from
// habit. A refusal shows the form wanted, with the values that were written.

// mostShown is how long a form may be that a refusal shows.
const mostShown = 300

// form writes a value in the form of a shape. It is "" where the value has that form, or none that
// is known.
func (c *checker) form(n *node, s *shape) string {
	if c.document != documentModule || s == nil || fits(n, s) && n.key != "test" {
		return ""
	}
	if form := compact(c.instead(n, s)); form != "" {
		return form
	}
	return examples[s.goType]
}

// examples stand for what a value in another form cannot be turned into, such as a range of ports.
var examples = map[reflect.Type]string{
	reflect.TypeFor[Port]():  `for example {"container": 80, "host": 8080}`,
	reflect.TypeFor[Mount](): `for example {"source": "/srv/web", "target": "/data"}`,
}

// telling are the fields whose texts are names that a number is not.
var telling = []string{"name", "kind", "type", "id"}

func compact(value any) string {
	if value == nil {
		return ""
	}
	text, err := json.Marshal(value, jsonv1.DefaultOptionsV1(), jsontext.EscapeForHTML(false), jsontext.SpaceAfterColon(true), jsontext.SpaceAfterComma(true))
	if err != nil || len(text) > mostShown {
		return ""
	}
	return string(text)
}

// write is how a refusal ends that shows a form.
func write(form string) string {
	if form == "" {
		return ""
	}
	return "; write " + form
}

// policy is what a restart policy of Compose is called here.
func (c *checker) policy(n *node) string {
	if c.document != documentModule || n.key != "restart" {
		return ""
	}
	return compact(restartOf(n))
}

// fits says whether a value and what is in it are of a shape's kinds.
func fits(n *node, s *shape) bool {
	return s.kind.takes(n.kind) && (s.elem == nil || !slices.ContainsFunc(n.children, func(child *node) bool { return !fits(child, s.elem) }))
}

// instead gives a value in the form of a shape, nil when it is no form that is known.
func (c *checker) instead(n *node, s *shape) any {
	scalar := n.kind == '"' || n.kind == '0'
	switch {
	case scalar && s.goType == reflect.TypeFor[Port]():
		return portOf(n.text)
	case n.kind == '"' && s.goType == reflect.TypeFor[Mount]():
		return mountOf(n.text)
	case n.kind == '"' && s.goType == reflect.TypeFor[Artifact]():
		return Artifact{Kind: KindUpstream, Reference: tagged(n.text)}
	case n.kind == '"' && s.short:
		return n.text
	case s.kind == shapeList:
		return c.listOf(n, s.elem)
	case s.kind == shapeMap && s.elem.kind == shapeString:
		return variablesOf(n)
	case s.kind == shapeString && !slices.Contains(telling, n.key):
		return textOf(n)
	case n.kind == '"' && (s.kind == shapeInteger || s.kind == shapeNumber):
		return amountOf(n.key, n.text, s.kind)
	}
	return nil
}

// tagged gives an image the tag it has where none is named.
func tagged(image string) string {
	if strings.ContainsAny(path.Base(image), ":@") {
		return image
	}
	return image + ":latest"
}

// listOf takes a list whose items have another form, a command line, one item alone, and the names
// that something depends on, each with its condition.
func (c *checker) listOf(n *node, elem *shape) any {
	var list []any
	switch {
	case n.kind == '"' && elem.kind == shapeString:
		return wordsOf(n.text)
	case n.kind == '{' && elem.kind == shapeString:
		for _, child := range n.children {
			list = append(list, child.key)
		}
	case n.kind == '[':
		for _, child := range n.children {
			list = append(list, c.instead(child, elem))
		}
		if n.key == "test" && len(list) > 1 && list[0] == "CMD" {
			list = list[1:]
		} else if n.key == "test" && len(list) == 2 && list[0] == "CMD-SHELL" {
			list = []any{"/bin/sh", "-c", list[1]}
		}
	case n.kind != '{':
		list = append(list, c.instead(n, elem))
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

// wordsOf is a command line as a list. Where a shell has something to do there, a shell does it.
func wordsOf(line string) any {
	if strings.ContainsAny(line, "'\"\\`$&|;<>()*?[]#~\n") {
		return []string{"/bin/sh", "-c", line}
	}
	if words := strings.Fields(line); len(words) > 0 {
		return words
	}
	return nil
}

// variablesOf takes NAME=value from a list, and values that are no texts from an object.
func variablesOf(n *node) any {
	values := map[string]any{}
	for _, child := range n.children {
		name, value := child.key, textOf(child)
		if n.kind == '[' {
			var given bool
			if name, value, given = strings.Cut(child.text, "="); !given { // else the shell's own, which a machine has not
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

// textOf is a value without a structure as text.
func textOf(n *node) any {
	switch {
	case n.key == "restart" && n.kind != '0':
		return restartOf(n)
	case n.kind == '"' || n.kind == '0':
		return n.text
	case n.kind == 't' || n.kind == 'f':
		return shown(n)
	}
	return nil
}

// restartOf translates a policy. YAML reads a bare no as false.
func restartOf(n *node) any {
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

// portOf reads [[address:]host:]container[/protocol]. Ranges are left to their author.
func portOf(text string) any {
	text, protocol, _ := strings.Cut(text, "/")
	if protocol == "tcp" {
		protocol = ""
	}
	rest, container := cutLast(text)
	address, host := cutLast(rest)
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

func cutLast(text string) (before, after string) {
	at := strings.LastIndexByte(text, ':')
	return text[:max(at, 0)], text[at+1:]
}

// mountOf reads source:target[:options]. A source that is not an absolute path becomes a volume.
func mountOf(text string) any {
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

// amountOf reads a number with or without a unit: bytes of memory, else seconds.
func amountOf(field, text string, kind shapeKind) any {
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
