package sopsfile

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"unicode/utf8"
)

const causeEdited = "it was changed without sops, or is damaged; restore it from git"

// causeByExitCode explains the exit codes of sops.
var causeByExitCode = map[int]string{
	24: causeEdited, 25: causeEdited, 51: causeEdited, 52: causeEdited,
	128: "none of your keys can decrypt it; for age, set SOPS_AGE_KEY or SOPS_AGE_KEY_FILE",
}

// Plaintext is a decrypted file.
type Plaintext struct {
	Values map[string]string // by key, as SOPS reads them; nil if SOPS has encrypted the file as one value
	Text   []byte            // the lines of an env file; nil for YAML and JSON
}

// Decrypt runs the sops in PATH on a file's content. No plaintext is written to disk.
func Decrypt(ctx context.Context, name string, content []byte) (Plaintext, error) {
	if formatOf(name) == formatDotenv && isEncryptedWhole(content) {
		text, err := runSOPS(ctx, content, formatBinary, formatBinary)
		return Plaintext{Text: text}, err
	}
	if _, err := parse(name, content); err != nil {
		return Plaintext{}, err
	}
	plaintext, err := decryptValues(ctx, formatOf(name), content)
	if err != nil {
		return Plaintext{}, err
	}
	for key, value := range plaintext.Values {
		if strings.ContainsRune(value, utf8.RuneError) { // also matches an invalid byte
			return Plaintext{}, fmt.Errorf("the value of %.128q is not UTF-8 text; encode it, for example as base64", key)
		}
	}
	return plaintext, nil
}

func isEncryptedWhole(content []byte) bool {
	d, _ := parseJSON(content) // another format has no entries
	return len(d.entries) == 1 && d.entries[0].key == "data"
}

func decryptValues(ctx context.Context, format string, content []byte) (p Plaintext, _ error) {
	if format != formatDotenv {
		text, err := runSOPS(ctx, content, format, formatJSON)
		if err != nil {
			return p, err
		}
		if json.Unmarshal(text, &p.Values) != nil { // the error could quote a value
			return p, errors.New("sops did not print a JSON object of strings")
		}
		return p, nil
	}
	text, err := runSOPS(ctx, content, formatDotenv, formatDotenv)
	if err != nil {
		return p, err
	}
	d, err := parseDotenv(string(text))
	if err != nil {
		return p, fmt.Errorf("read the output of sops: %w", err)
	}
	p = Plaintext{Values: map[string]string{}, Text: text}
	for _, e := range d.entries {
		p.Values[e.key], _ = e.value.(string)
	}
	return p, nil
}

func runSOPS(ctx context.Context, content []byte, inputFormat, outputFormat string) ([]byte, error) {
	dir, err := os.MkdirTemp("", "mesh-sops-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, "encrypted")
	if err := os.WriteFile(file, content, 0o600); err != nil {
		return nil, err
	}
	output, err := exec.CommandContext(ctx, "sops", "--decrypt", "--input-type", inputFormat, "--output-type", outputFormat, file).Output()
	if errors.Is(err, exec.ErrNotFound) {
		return nil, errors.New("the program sops is not in PATH; install it from https://getsops.io")
	}
	if exit, failed := errors.AsType[*exec.ExitError](err); failed {
		return nil, fmt.Errorf("%s\nsops: %s", cmp.Or(causeByExitCode[exit.ExitCode()], exit.String()), bytes.TrimSpace(exit.Stderr))
	}
	if err != nil {
		return nil, fmt.Errorf("run sops: %w", err)
	}
	return output, nil
}

// ageField matches the metadata fields of an env file that describe an age key.
var ageField = regexp.MustCompile(`^(key_groups__list_\d+__map_)?age__`)

// IsOfflineEnvFile reports whether content is an env file with only age keys. For other keys, sops may send the user's
// credentials to a server that the file names.
func IsOfflineEnvFile(name string, content []byte) bool {
	d, _ := parse(name, content) // an invalid file is not decrypted either
	var hasAgeKey bool
	for field := range d.metadata {
		if strings.Contains(field, "__") && !ageField.MatchString(field) {
			return false
		}
		hasAgeKey = hasAgeKey || ageField.MatchString(field)
	}
	return hasAgeKey && formatOf(name) == formatDotenv
}
