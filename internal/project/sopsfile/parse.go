package sopsfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// maxKeys limits the values of one file.
const maxKeys = 10_000

var (
	errNotEncrypted = errors.New("not encrypted with SOPS; run sops encrypt --in-place on it")
	errTooManyKeys  = fmt.Errorf("has more than %d keys; split it", maxKeys)
	// errNotDotenv describes what sops writes for a name such as .env.production.
	errNotDotenv = errors.New("sops did not store it as an env file, because its name does not end with .env; " +
		"decrypt it, and encrypt it with --input-type dotenv --output-type dotenv")
)

// The formats, as sops names them.
const (
	formatDotenv = "dotenv"
	formatJSON   = "json"
	formatYAML   = "yaml"
	formatBinary = "binary" // a JSON object whose key "data" holds the whole file
)

// formatOf returns the format that a file's name implies.
func formatOf(name string) string {
	switch path.Ext(name) {
	case ".json":
		return formatJSON
	case ".yaml", ".yml":
		return formatYAML
	}
	return formatDotenv
}

func isJSONObject(content []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(content), []byte("{")) }

// CiphertextPrefix starts every value that SOPS has encrypted.
const CiphertextPrefix = "ENC[AES256_GCM,data:"

var encryptedLine = regexp.MustCompile(`(?m)^[^#=\n]*[=:][ \t]*["']?` + regexp.QuoteMeta(CiphertextPrefix))

// HasCiphertext reports whether SOPS has encrypted a value of a file, even if its metadata has been removed since.
func HasCiphertext(content []byte) bool {
	return bytes.Contains(content, []byte(CiphertextPrefix)) && encryptedLine.Match(content)
}

// entry is a key with its value as the file stores it.
type entry struct {
	key   string
	value any
}

// document is the readable part of a SOPS file.
type document struct {
	entries  []entry           // in the order of an env file's lines
	metadata map[string]string // the top level; nil if there is none
}

// parse reads a file and checks that its values are encrypted strings. Its errors quote no value, because the file may not be
// encrypted.
func parse(name string, content []byte) (d document, err error) {
	switch format := formatOf(name); {
	case format == formatJSON:
		d, err = parseJSON(content)
	case format == formatYAML:
		d, err = parseYAML(content)
	case isJSONObject(content) && HasCiphertext(content):
		err = errNotDotenv
	default:
		d, err = parseDotenv(string(content))
	}
	if err != nil {
		return document{}, err
	}
	if d.metadata == nil && HasCiphertext(content) {
		return document{}, errors.New("has ciphertext, but not the metadata that sops needs to decrypt it; restore it from git")
	}
	return d, d.check()
}

var encryptedNonString = regexp.MustCompile(`^ENC\[.*,type:(int|float|bool|time|bytes)\]$`)

func (d document) check() error {
	if d.metadata == nil {
		return errNotEncrypted
	}
	if len(d.entries) > maxKeys {
		return errTooManyKeys
	}
	var clearKeys []string
	var hasEncrypted bool
	for _, e := range d.entries {
		switch e.value.(type) {
		case map[string]any, []any:
			return fmt.Errorf("the value of %.128q is a mapping or a list; move its values to the top level with sops edit", e.key)
		}
		// SOPS rewrites numbers and dates, so that 1.10 would arrive as 1.1.
		text, isText := e.value.(string)
		switch {
		case !isText || encryptedNonString.MatchString(text):
			return fmt.Errorf("the value of %.128q is not a string; put it in quotes with sops edit", e.key)
		case strings.HasPrefix(text, "ENC["):
			hasEncrypted = true
		case text == "": // SOPS leaves it as it is
		case d.mayBeClear(e.key):
			clearKeys = append(clearKeys, e.key)
		default:
			return fmt.Errorf("the value of %.128q is not encrypted; delete it, and add it with sops edit", e.key)
		}
	}
	if len(clearKeys) > 0 && !hasEncrypted {
		return fmt.Errorf("neither %.128q nor any other value is encrypted; decrypt the file, "+
			"and encrypt it without a rule such as encrypted_regex in .sops.yaml", clearKeys[0])
	}
	return nil
}

// mayBeClear reports whether the file was encrypted with a rule that can exempt the key.
func (d document) mayBeClear(key string) bool {
	if suffix := d.metadata["unencrypted_suffix"]; suffix != "" {
		return strings.HasSuffix(key, suffix)
	}
	rules := []string{"encrypted_suffix", "encrypted_regex", "unencrypted_regex", "encrypted_comment_regex", "unencrypted_comment_regex"}
	return slices.ContainsFunc(rules, func(rule string) bool { return d.metadata[rule] != "" })
}

func parseJSON(content []byte) (d document, _ error) {
	var values map[string]any
	if json.Unmarshal(content, &values) != nil {
		return d, errors.New("not a JSON object; sops decrypt shows the mistake")
	}
	if metadata, found := values["sops"].(map[string]any); found {
		d.metadata = map[string]string{}
		for key, value := range metadata {
			d.metadata[key], _ = value.(string)
		}
	}
	delete(values, "sops")
	for _, key := range slices.Sorted(maps.Keys(values)) {
		d.entries = append(d.entries, entry{key, values[key]})
	}
	return d, nil
}

// parseYAML decodes to nodes, because the time to decode to a map is quadratic in the number of keys.
func parseYAML(content []byte) (d document, _ error) {
	errNotMapping := errors.New("not a YAML mapping; sops decrypt shows the mistake")
	decoder := yaml.NewDecoder(bytes.NewReader(content))
	var root yaml.Node
	if decoder.Decode(&root) != nil {
		return d, errNotMapping
	}
	if len(root.Content) != 1 || root.Content[0].Kind != yaml.MappingNode {
		return d, errNotMapping
	}
	if !errors.Is(decoder.Decode(new(yaml.Node)), io.EOF) {
		return d, errors.New("has several YAML documents; give each a file")
	}
	seen := map[string]bool{}
	for pair := range slices.Chunk(root.Content[0].Content, 2) {
		key, value := pair[0], pair[1]
		switch {
		case seen[key.Value]:
			return d, repeatedKeyError(key.Line)
		case key.Value != "sops":
			d.entries = append(d.entries, entry{key.Value, yamlValue(value)})
		case value.Kind == yaml.MappingNode:
			d.metadata = map[string]string{}
			for field := range slices.Chunk(value.Content, 2) {
				d.metadata[field[0].Value] = field[1].Value
			}
		}
		seen[key.Value] = true
	}
	return d, nil
}

// yamlValue returns a string, an empty list for any collection, or nil for another type.
func yamlValue(node *yaml.Node) any {
	switch {
	case node.Kind == yaml.MappingNode, node.Kind == yaml.SequenceNode:
		return []any{}
	case node.Kind == yaml.ScalarNode && node.ShortTag() == "!!str":
		return node.Value
	}
	return nil
}

// parseDotenv reads the dialect of SOPS, which has neither quotes nor variables.
func parseDotenv(text string) (d document, _ error) {
	seen := map[string]bool{}
	for i, line := range strings.Split(text, "\n") {
		key, value, found := strings.Cut(line, "=")
		field, isMetadata := strings.CutPrefix(key, "sops_")
		switch {
		case line == "" || line[0] == '#':
		case !found:
			return d, fmt.Errorf("line %d is not KEY=VALUE", i+1)
		case isMetadata:
			if d.metadata == nil {
				d.metadata = map[string]string{}
			}
			d.metadata[field] = strings.TrimSuffix(value, "\r")
		case seen[key]:
			return d, repeatedKeyError(i + 1)
		default:
			seen[key] = true
			d.entries = append(d.entries, entry{key, strings.ReplaceAll(value, `\n`, "\n")})
		}
	}
	return d, nil
}

func repeatedKeyError(line int) error {
	return fmt.Errorf("line %d repeats a key; delete one of them with sops edit", line)
}
