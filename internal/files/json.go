package files

import (
	"encoding/json"
	"fmt"
	"os"
)

// ReadJSON decodes a JSON file. The error wraps [fs.ErrNotExist] only if the file does not exist.
func ReadJSON(name string, into any) error {
	data, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(data, into); err != nil {
		return fmt.Errorf("parse JSON file %s: %w", name, err)
	}
	return nil
}

// WriteJSON atomically writes v as JSON with mode 0600.
func WriteJSON(name string, v any) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encode JSON for file %s: %w", name, err)
	}
	return Write(name, append(data, '\n'), 0o600, KeepOwner)
}
