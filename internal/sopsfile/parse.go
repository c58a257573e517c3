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

	"github.com/mesh-control/mesh/schema"
)

var errNotEncrypted = errors.New("not encrypted with SOPS; run sops encrypt --in-place on it")

// digestValues returns the digest of each encrypted value. Its errors quote no value, because the file may not be encrypted.
func digestValues(name string, content []byte) (map[string]string, error) {
	values, err := parseValues(name, content)
	if err != nil {
		return nil, err
	}
	if values["sops"] == nil {
		return nil, errNotEncrypted
	}
	delete(values, "sops")
	digests := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		// SOPS rewrites numbers and dates, so that 1.10 would arrive as 1.1.
		text, isText := values[key].(string)
		if !isText || encryptedNonString.MatchString(text) {
			return nil, fmt.Errorf("the value of %.128q is not a string; put it in quotes with sops edit", key)
		}
		digests[key] = schema.Digest([]byte(text))
	}
	return digests, nil
}

var encryptedNonString = regexp.MustCompile(`^ENC\[.*,type:(int|float|bool|time|bytes)\]$`)

func parseValues(name string, content []byte) (values map[string]any, _ error) {
	switch path.Ext(name) {
	case ".env":
		return parseDotenv(string(content))
	case ".json":
		if json.Unmarshal(content, &values) != nil {
			return nil, errors.New("not a JSON object; sops decrypt shows the mistake")
		}
	default:
		decoder := yaml.NewDecoder(bytes.NewReader(content))
		if decoder.Decode(&values) != nil {
			return nil, errors.New("not a YAML mapping; sops decrypt shows the mistake")
		}
		if !errors.Is(decoder.Decode(new(any)), io.EOF) {
			return nil, errors.New("has several YAML documents; give each a file")
		}
	}
	return values, nil
}

// parseDotenv reads the dialect of SOPS, which has neither quotes nor variables.
func parseDotenv(text string) (map[string]any, error) {
	values := map[string]any{}
	for i, line := range strings.Split(text, "\n") {
		key, value, found := strings.Cut(line, "=")
		switch {
		case line == "" || line[0] == '#':
		case !found:
			return nil, fmt.Errorf("line %d is not KEY=VALUE", i+1)
		case strings.HasPrefix(key, "sops_"):
			values["sops"] = value
		case values[key] != nil:
			return nil, fmt.Errorf("line %d repeats a key; delete one of them with sops edit", i+1)
		default:
			values[key] = value
		}
	}
	return values, nil
}
