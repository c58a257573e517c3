package composefile

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/textfile"
)

// ExtractEnvironment replaces each literal value of a service's environment with a variable, such as ${DB_POSTGRES_PASSWORD}, and
// returns the new file and the values of those variables. It leaves the values that are clearly public. Of a value that uses a
// variable, it replaces only a URL's password and the default of a secret. No variable gets a name for which isTaken is true.
func ExtractEnvironment(text string, isTaken func(name string) bool) (string, map[string]string, error) {
	documents, err := parseYAML([]byte(textfile.Decode([]byte(text))))
	if err != nil {
		return "", nil, err
	}
	e := extraction{text: text, isTaken: isTaken, values: map[string]string{}, isCoolify: templateHeader.MatchString(text) || coolifyMarker.MatchString(text)}
	sizes := project{budget: sizeBudget{limit: maxExpandedSize}, sizes: map[*yaml.Node]int{}}
	for _, document := range documents {
		if err := sizes.budget.spend(sizes.expandedSize(document), "the file"); err != nil { // before anything follows an alias
			return "", nil, err
		}
		for name, service := range mergedEntries(mappingValue(document, "services")) {
			e.extractService(name, mappingValue(service, "environment"))
		}
	}
	if len(e.values) > maxExtracted {
		return "", nil, fmt.Errorf("the file has more than %d environment values; commit it to a repository", maxExtracted)
	}
	if edited, ok := e.editInPlace(); ok {
		return edited, e.values, nil
	}
	encoded, err := encodeYAML(documents)
	return strings.Join(coolifyHeader.FindAllString(text, -1), "") + string(encoded), e.values, err
}

// maxExtracted is the number of variables that a config can have.
const maxExtracted = 500

var (
	literalURLPassword = regexp.MustCompile(`(://(?:[^/@\s:${}]|\$\{\w+\})*:)([^/@\s${}]+)@`)
	literalDefault     = regexp.MustCompile(`(\$\{(\w+):?-)([^${}]+)\}`)
	coolifyHeader      = regexp.MustCompile(`(?m)^# (slogan|category|port): .*\n`)
	notInVariableName  = regexp.MustCompile(`[^A-Za-z0-9]+`)
)

type extraction struct {
	text      string
	isCoolify bool
	isTaken   func(string) bool
	values    map[string]string
	edits     []scalarEdit
}

type scalarEdit struct {
	before yaml.Node
	value  string
}

func (e *extraction) extractService(service string, environment *yaml.Node) {
	if environment == nil {
		return
	}
	environment = cmp.Or(environment.Alias, environment)
	for key, value := range mergedEntries(environment) {
		e.extract(service, key, "", value)
	}
	for i := 0; environment.Kind == yaml.SequenceNode && i < len(environment.Content); i++ {
		entry := cmp.Or(environment.Content[i].Alias, environment.Content[i])
		if key, _, hasValue := strings.Cut(entry.Value, "="); hasValue {
			e.extract(service, key, key+"=", entry)
		}
	}
}

// extract replaces the text of a scalar after prefix.
func (e *extraction) extract(service, key, prefix string, n *yaml.Node) {
	if n.Kind != yaml.ScalarNode || n.ShortTag() == "!!null" || addressVariable.MatchString(key) || len(e.values) > maxExtracted {
		return
	}
	store := func(value string) string {
		if len(e.values) > maxExtracted {
			return value
		}
		name := e.chooseName(service, key)
		e.values[name] = strings.ReplaceAll(value, "$$", "$")
		return "${" + name + "}"
	}
	written := strings.TrimPrefix(n.Value, prefix)
	replaced := written
	switch isLiteral := !strings.Contains(strings.ReplaceAll(written, "$$", ""), "$"); {
	case isLiteral && !isClearlyPublic(key, written, false):
		replaced = store(written)
	case !isLiteral && !strings.Contains(written, "$$"):
		replaced = literalURLPassword.ReplaceAllStringFunc(written, func(match string) string {
			parts := literalURLPassword.FindStringSubmatch(match)
			return parts[1] + store(parts[2]) + "@"
		})
		replaced = literalDefault.ReplaceAllStringFunc(replaced, func(match string) string {
			parts := literalDefault.FindStringSubmatch(match)
			if isSensitive := sensitiveName.MatchString(key) || sensitiveName.MatchString(parts[2]); e.isCoolify || !isSensitive || boolean.MatchString(parts[3]) {
				return match // a Coolify template shares its defaults between services
			}
			return parts[1] + store(parts[3]) + "}"
		})
	}
	if replaced != written {
		e.edits = append(e.edits, scalarEdit{*n, prefix + replaced})
		n.Value, n.Tag, n.Style = prefix+replaced, "!!str", yaml.DoubleQuotedStyle
	}
}

func (e *extraction) chooseName(service, key string) string {
	isFree := func(name string) bool { _, used := e.values[name]; return !used && !e.isTaken(name) }
	if e.isCoolify && isFree(key) && (strings.Contains(e.text, "${"+key) || strings.Contains(e.text, "$"+key)) {
		return key // the entry defines that variable for the other services
	}
	name := strings.ToUpper(notInVariableName.ReplaceAllString(service+"_"+key, "_"))
	if name < "A" || strings.HasPrefix(name, "SERVICE_") || strings.HasPrefix(name, "COMPOSE_") {
		name = "APP_" + name
	}
	for !isFree(name) || strings.Contains(e.text, name) {
		name += "_"
	}
	return name
}

// editInPlace preserves the line numbers, which messages refer to. It fails unless each scalar is written as it is read, on one line.
func (e *extraction) editInPlace() (string, bool) {
	lines := strings.Split(e.text, "\n")
	slices.SortFunc(e.edits, func(a, b scalarEdit) int { return b.before.Column - a.before.Column }) // an edit moves the rest of its line
	for _, edit := range e.edits {
		n := edit.before
		if n.Line < 1 || n.Line > len(lines) || strings.ContainsAny(edit.value, `"\`) {
			return "", false
		}
		line, quote := []rune(lines[n.Line-1]), map[yaml.Style]string{yaml.SingleQuotedStyle: "'", yaml.DoubleQuotedStyle: `"`}[n.Style]
		column := min(max(n.Column-1, 0), len(line))
		rest, found := strings.CutPrefix(string(line[column:]), quote+n.Value+quote)
		if !found || n.Anchor != "" || n.Style&^(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0 || strings.ContainsAny(n.Value, `"'\`) {
			return "", false
		}
		lines[n.Line-1] = string(line[:column]) + `"` + edit.value + `"` + rest
	}
	return strings.Join(lines, "\n"), !strings.ContainsAny(e.text, "\r\u0085\u2028\u2029") // YAML counts these as line breaks too
}
