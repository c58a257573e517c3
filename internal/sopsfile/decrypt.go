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
	"strings"
	"unicode/utf8"
)

const causeEdited = "it was changed without sops, or is damaged; restore it from git"

// causeByExitCode explains the exit codes of sops.
var causeByExitCode = map[int]string{
	24: causeEdited, 25: causeEdited, 51: causeEdited, 52: causeEdited,
	128: "none of your keys can decrypt it; for age, set SOPS_AGE_KEY or SOPS_AGE_KEY_FILE",
}

// Decrypt runs the sops in PATH on a file's content, and returns its values by key. No plaintext is written to disk.
func Decrypt(ctx context.Context, name string, content []byte) (map[string]string, error) {
	dir, err := os.MkdirTemp("", "mesh-sops-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, "encrypted"+filepath.Ext(name)) // the extension selects the format
	if err := os.WriteFile(file, content, 0o600); err != nil {
		return nil, err
	}
	plaintext, err := exec.CommandContext(ctx, "sops", "--decrypt", "--output-type", "json", file).Output()
	if errors.Is(err, exec.ErrNotFound) {
		return nil, errors.New("the program sops is not in PATH; install it from https://getsops.io")
	}
	if exit, failed := errors.AsType[*exec.ExitError](err); failed {
		return nil, fmt.Errorf("%s\nsops: %s", cmp.Or(causeByExitCode[exit.ExitCode()], exit.String()), bytes.TrimSpace(exit.Stderr))
	}
	if err != nil {
		return nil, fmt.Errorf("run sops: %w", err)
	}
	var values map[string]string
	if json.Unmarshal(plaintext, &values) != nil { // the error could quote a value
		return nil, errors.New("sops did not print a JSON object of strings")
	}
	for key, value := range values {
		if strings.ContainsRune(value, utf8.RuneError) { // sops has replaced a byte
			return nil, fmt.Errorf("the value of %.128q is not UTF-8 text; encode it, for example as base64", key)
		}
	}
	return values, nil
}
