package composefile

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/input"
)

// maxFileSize is the size limit of Compose, env and label files.
const maxFileSize = 4 << 20

// checkFileTypeAndSize refuses a file that would block or exhaust memory when read.
func checkFileTypeAndSize(name string) error {
	switch info, err := os.Stat(name); {
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("read %s: not a regular file", name)
	case info.Size() > maxFileSize:
		return &input.TooLargeError{Name: name, Size: info.Size(), Limit: maxFileSize}
	}
	return nil
}

func readFileWithSizeLimit(name string) ([]byte, error) {
	if err := checkFileTypeAndSize(name); err != nil {
		return nil, err
	}
	return input.ReadFile(name, maxFileSize)
}

// readDocuments reads a Compose file, and checks its expanded size before anything follows its aliases.
func (p *project) readDocuments(file string) ([]byte, []*yaml.Node, error) {
	text, documents, err := readYAML(file)
	if err != nil {
		return nil, nil, err
	}
	for _, document := range documents {
		if err := p.budget.spend(p.expandedSize(document), "an alias or port range in "+displayPath(file)); err != nil {
			return nil, nil, err
		}
		p.variables.findStructuralVariables(document, 0)
	}
	p.documents[realPath(file)] = documents
	return text, documents, nil
}

// readCompose reads and checks a top-level Compose file. It quotes YAML dates in the result, so that
// compose-go does not reformat them.
func (p *project) readCompose(file string) ([]byte, error) {
	text, documents, err := p.readDocuments(file)
	if err != nil {
		return nil, err
	}
	changed := false
	for _, document := range documents {
		if isVersion1(document) {
			return nil, fmt.Errorf(`%s has the obsolete version 1 format; indent its services under a "services:" line`, displayPath(file))
		}
		changed = quoteDates(document) || changed
		p.scanKeyValueSections(document, file)
	}
	if err := p.checkReferencedFiles(file, documents, scope{dir: p.dir, workingDir: p.dir, values: p.variables.values}); err != nil {
		return nil, err
	}
	if changed {
		return encodeYAML(documents)
	}
	return text, nil
}

// scanKeyValueSections inspects the environment, args and labels sections for facts that loading discards.
func (p *project) scanKeyValueSections(document *yaml.Node, file string) {
	seen := map[*yaml.Node]bool{}
	for section, entries := range mappingEntries(document) {
		entries = cmp.Or(entries.Alias, entries)
		if !slices.Contains([]string{"environment", "args", "labels"}, section.Value) {
			continue
		}
		if entries.Kind == yaml.SequenceNode && !seen[entries] {
			seen[entries] = true
			for _, item := range entries.Content {
				if !strings.Contains(item.Value, "=") {
					p.variables.passedThrough[item.Value] = true
				}
			}
		}
		for key, value := range entriesThroughAliases(entries, seen) {
			if value.ShortTag() == "!!null" {
				p.variables.passedThrough[key.Value] = true
			}
			p.warnOfValueChangedByYAML(key, value, file)
		}
	}
}

// warnOfValueChangedByYAML warns about an unquoted value that YAML alters when it parses it. For example,
// 1.10 becomes 1.1.
func (p *project) warnOfValueChangedByYAML(key, n *yaml.Node, file string) {
	var value any
	if n.Kind == yaml.ScalarNode && n.Decode(&value) == nil && value != nil && fmt.Sprint(value) != n.Value {
		p.addWarning(fmt.Sprintf("%s:%d", displayPath(file), n.Line),
			"%s: Compose reads %s as %v; quote the value to keep it as written", key.Value, n.Value, value)
	}
}

// isVersion1 reports whether a document has the first Compose format, with its services at the top level.
func isVersion1(document *yaml.Node) bool {
	if document.Kind != yaml.MappingNode || mappingValue(document, "services") != nil {
		return false
	}
	for i := 1; i < len(document.Content); i += 2 {
		name, service := document.Content[i-1].Value, document.Content[i]
		known := strings.HasPrefix(name, "x-") || name == "models" || slices.Contains(strings.Fields(handledKeys[""]), name)
		if !known && cmp.Or(mappingValue(service, "image"), mappingValue(service, "build")) != nil {
			return true
		}
	}
	return false
}
