package composefile

import (
	"os"
	"path/filepath"
	"slices"
)

// defaultNames are the files that Compose looks for, in its order of preference.
var defaultNames = []string{"compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"}

// Find returns the Compose file that `docker compose` would use in dir, or "".
func Find(dir string) string { return firstExistingFile(dir, defaultNames) }

func firstExistingFile(dir string, names []string) string {
	for _, name := range names {
		if file := filepath.Join(dir, name); pathExists(file) {
			return file
		}
	}
	return ""
}

func pathExists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

var overrideNames = []string{"compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"}

// FindOverride returns the file that a bare `docker compose up` merges into file, or "".
func FindOverride(file string) string {
	if !slices.Contains(defaultNames, filepath.Base(file)) {
		return ""
	}
	return firstExistingFile(filepath.Dir(file), overrideNames)
}
