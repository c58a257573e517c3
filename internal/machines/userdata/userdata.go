// Package userdata checks cloud-init's user data, and fills in its ${…} references.
//
// # Design
//
// A host expands references as text, which would let a value break the YAML around it. A VM's container therefore gets the
// unexpanded template and one file for each value, which every host can deliver, and mesh-vm combines them.
//
// cloud-init drops a whole cloud-config that it cannot parse, with only a warning. Its parser, PyYAML, is stricter than
// Go's, so [Check] also refuses the known differences.
package userdata

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Files returns the container files from which [Load] creates the user data at target. It fails if the template is invalid.
func Files(target, text string) ([]schema.ContainerFile, error) {
	t, err := parseTemplate(text)
	if err == nil {
		err = Check(t.marked)
	}
	if err == nil {
		_, err = fill(text, func(r schema.Reference) ([]byte, error) { return fmt.Appendf(nil, "v%x", r.String()), nil })
	}
	if err != nil {
		return nil, err
	}
	files := []schema.ContainerFile{{Target: target, Data: []byte(text)}}
	for _, reference := range t.references {
		files = append(files, schema.ContainerFile{Target: valuePath(target, reference), Content: new(reference.String())})
	}
	return files, nil
}

func valuePath(target string, reference schema.Reference) string {
	return target + "." + strings.Trim(reference.String(), "${}")
}

// Load reads the files that [Files] declared, and returns the user data. Its errors contain no value.
func Load(target string) ([]byte, error) {
	text, err := os.ReadFile(target)
	if os.IsNotExist(err) {
		return []byte("#cloud-config\n{}\n"), nil
	}
	if err != nil {
		return nil, err
	}
	filled, err := fill(string(text), func(reference schema.Reference) ([]byte, error) { return os.ReadFile(valuePath(target, reference)) })
	if err != nil {
		return nil, fmt.Errorf("fill in the user data: %w", err)
	}
	return []byte(filled), nil
}

// template is user data with a marker in place of each reference. A marker is valid in any YAML scalar.
type template struct {
	marked, prefix string
	references     []schema.Reference
	values         []string // of references
}

func parseTemplate(text string) (t template, err error) {
	t.prefix = "mesh" + schema.Digest([]byte(text))[len("sha256:"):][:8]
	t.marked, err = schema.Expand(text, func(reference schema.Reference) (string, error) {
		if !slices.Contains(t.references, reference) {
			t.references = append(t.references, reference)
		}
		return t.marker(slices.Index(t.references, reference)), nil
	})
	return t, err
}

func (t template) marker(index int) string { return fmt.Sprintf("%s_%d_", t.prefix, index) }

// paste replaces the markers in text with their values.
func (t template) paste(text string) string {
	if !strings.Contains(text, t.prefix) {
		return text
	}
	var pairs []string
	for i, value := range t.values {
		pairs = append(pairs, t.marker(i), value)
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

func fill(text string, lookUp func(schema.Reference) ([]byte, error)) (string, error) {
	t, err := parseTemplate(text)
	if err != nil {
		return "", err
	}
	for _, reference := range t.references {
		value, err := lookUp(reference)
		if err != nil {
			return "", err
		}
		t.values = append(t.values, string(value))
	}
	result := t.marked
	err = forEachPart(t.marked, func(f format, part string) error {
		if !strings.Contains(part, t.prefix) {
			return nil
		}
		filled, err := t.fillPart(f, part)
		if err != nil {
			return err
		}
		result = strings.Replace(result, part, filled, 1)
		return nil
	})
	if err == nil && strings.Contains(result, t.prefix) {
		err = errors.New("a reference cannot be in a MIME header, an encoded part or a YAML anchor")
	}
	return result, err
}

// jinjaSyntax and yamlSyntax match a value that is not safe to paste.
var (
	jinjaSyntax = regexp.MustCompile(`\{[{%#]`)
	yamlSyntax  = regexp.MustCompile(`[\x00-\x1f"'\\\[\]{}]|[:,]( |$)| #|^[ !&*|>%@#]| $`)
)

func (t template) fillPart(f format, text string) (string, error) {
	syntax := yamlSyntax
	switch _, body, _ := strings.Cut(text, "\n"); {
	case f == formatCloudConfig:
		return t.fillCloudConfig(text)
	case f == formatScript || f == formatUnknown:
		return t.paste(text), nil
	case f == formatJinja && formatOf(body) == formatScript:
		syntax = jinjaSyntax
	}
	for i, reference := range t.references {
		if strings.Contains(text, t.marker(i)) && syntax.MatchString(t.values[i]) {
			return "", fmt.Errorf("%s has a line break or punctuation that would change the file's meaning; "+
				"use a plain #cloud-config, which takes any value", reference)
		}
	}
	pasted := t.paste(text)
	if Check(pasted) != nil { // the error could quote a secret
		return "", errors.New("a value makes the YAML invalid; use a plain #cloud-config, which takes any value")
	}
	return pasted, nil
}
