package composefile

import (
	"os"
	"path/filepath"
)

// defaultNames are the files that Compose looks for, in its order of preference.
var defaultNames = []string{"compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"}

// Find returns the Compose file that `docker compose` would use in dir, or "".
func Find(dir string) string { return firstExisting(dir, defaultNames) }

func firstExisting(dir string, names []string) string {
	for _, name := range names {
		if file := filepath.Join(dir, name); exists(file) {
			return file
		}
	}
	return ""
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}
