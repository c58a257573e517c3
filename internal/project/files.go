package project

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/schema"
)

// ResolveModuleName validates and returns the given name, which defaults to the directory's name.
func ResolveModuleName(dir, given string) (string, error) {
	name := given
	if name == "" {
		absolute, err := filepath.Abs(dir)
		if err != nil {
			return "", err
		}
		name = filepath.Base(absolute)
	}
	if _, err := schema.ParseModule(ModuleFile, fmt.Appendf(nil, `{"name": %q}`, name)); err != nil {
		return "", &schema.LaunchError{Usage: true, Option: schema.OptionName,
			Message: fmt.Sprintf("invalid module name %q: use lowercase letters, digits and dashes, starting with a letter", name),
			Hints:   []string{"choose a name with --name NAME"}}
	}
	return name, nil
}

// WriteNewFile creates a file. If the file already exists, it returns an error that shows the given hint.
func WriteNewFile(path string, text []byte, hint string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, os.ErrExist) {
		return &schema.LaunchError{
			Message: path + " already exists; nothing was written",
			Hints:   []string{hint},
		}
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	_, err = file.Write(text)
	if err = errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// FormatModuleJSON formats a module as indented JSON.
func FormatModuleJSON(module *schema.Module) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(module)
	return text.Bytes(), err
}

// WriteModuleFile creates the module.json of a directory.
func WriteModuleFile(dir string, module *schema.Module) (path string, err error) {
	text, err := FormatModuleJSON(module)
	if err != nil {
		return "", err
	}
	path = filepath.Join(dir, ModuleFile)
	return path, WriteNewFile(path, text, "mesh module check "+filepath.Dir(path))
}

func fileExists(name string) bool {
	info, err := os.Stat(name)
	return err == nil && !info.IsDir()
}

// restoreFiles writes the generated files of an earlier launch that dir lacks, and returns those.
func restoreFiles(dir string, stored map[string]string) (map[string][]byte, error) {
	restored := map[string][]byte{}
	for name, content := range stored {
		if file := filepath.Join(dir, filepath.Base(name)); !fileExists(file) {
			restored[name] = []byte(content)
			if err := WriteNewFile(file, restored[name], ""); err != nil {
				return nil, err
			}
		}
	}
	return restored, nil
}
