package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/schema"
)

// readDatabaseURL reads a file that contains a JSON credential or a postgres:// URL. Its errors never quote
// the file's content.
func readDatabaseURL(path string) (string, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("read database credential: %w", err)
	}
	text := strings.TrimSpace(string(data))
	if strings.HasPrefix(text, "postgres://") || strings.HasPrefix(text, "postgresql://") {
		return text, nil
	}
	var credential schema.Credential
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&credential); err != nil {
		return "", fmt.Errorf("read database credential %s: neither a postgres:// URL nor a JSON credential", path)
	}
	address, err := store.CredentialURL(credential)
	if err != nil {
		return "", fmt.Errorf("read database credential %s: %w", path, err)
	}
	return address, nil
}
