package composefile

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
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

// readCompose reads and checks a top-level Compose file. It quotes YAML dates in the result, so that
// compose-go does not reformat them.
func (p *project) readCompose(file string) ([]byte, error) {
	text, documents, err := readYAML(file)
	if err != nil {
		return nil, err
	}
	changed := false
	for _, document := range documents {
		if isVersion1(document) {
			return nil, fmt.Errorf(`%s has the obsolete version 1 format; indent its services under a "services:" line`, displayPath(file))
		}
		changed = quoteDates(document) || changed
		if err := p.checkDocumentAndIncludes(document, file, p.dir); err != nil {
			return nil, err
		}
	}
	if changed {
		return encodeYAML(documents)
	}
	return text, nil
}

// checkDocumentAndIncludes checks a Compose YAML document and the files that it includes or extends. Relative
// paths are resolved against dir.
//
// The check runs before the compose-go library loads the files, because compose-go has no size limit and its
// errors are less helpful.
func (p *project) checkDocumentAndIncludes(document *yaml.Node, file, dir string) error {
	p.scanKeyValueSections(document, file)
	var referenced, envFiles []string
	for key, value := range mappingEntries(document) {
		switch {
		case key.Value == "extends":
			referenced = append(referenced, p.absolutePaths(mappingValue(value, "file"), dir)...)
		case value == mappingValue(document, "include"):
			for _, item := range value.Content {
				included := p.absolutePaths(cmp.Or(mappingValue(item, "path"), item), dir)
				referenced = append(referenced, included...)
				envFiles = append(envFiles, p.absolutePaths(mappingValue(item, "env_file"), dir)...)
				for _, home := range append(mapStrings(included, filepath.Dir), p.absolutePaths(mappingValue(item, "project_directory"), dir)...) {
					envFiles = append(envFiles, filepath.Join(home, ".env"))
				}
			}
		}
	}
	for _, name := range envFiles {
		if err := checkFileTypeAndSize(name); err != nil && pathExists(name) && !isDirectory(name) && name != os.DevNull {
			return err
		}
	}
	for _, name := range referenced {
		if err := p.checkIncludedFile(name); err != nil {
			return err
		}
	}
	return nil
}

func (p *project) checkIncludedFile(file string) error {
	if p.scanned[realPath(file)] || !pathExists(file) { // skip include cycles and missing files; compose-go reports both later
		return nil
	}
	p.scanned[realPath(file)] = true
	_, documents, err := readYAML(file)
	for _, document := range documents {
		err = errors.Join(err, p.checkDocumentAndIncludes(document, file, filepath.Dir(file)))
	}
	return err
}

// absolutePaths returns the paths in n, a YAML string or list of strings, interpolated and resolved against
// dir.
func (p *project) absolutePaths(n *yaml.Node, dir string) []string {
	if n == nil {
		return nil
	}
	var list []string
	for _, item := range append([]*yaml.Node{n}, n.Content...) {
		name, err := template.Substitute(cmp.Or(item.Alias, item).Value, types.Mapping(p.variables.values).Resolve)
		if err == nil && name != "" {
			list = append(list, absolutePath(dir, name))
		}
	}
	return list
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
