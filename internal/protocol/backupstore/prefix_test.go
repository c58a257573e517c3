package backupstore

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLocationsForLaterKeysAreSiblings(t *testing.T) {
	second := LocationForKey("/mnt/backups/", "age1second")
	third := LocationForKey(second, "age1third")
	if filepath.Dir(second) != "/mnt/backups" || third != LocationForKey("/mnt/backups", "age1third") || third == second {
		t.Errorf("locations = %s and %s, want two directories in /mnt/backups", second, third)
	}
}

func TestLocationForAKeyCountsAsMountedOnlyInAPreparedTarget(t *testing.T) {
	dir := t.TempDir()
	target := Target{Location: LocationForKey(dir, "age1second")}
	if err := CheckMounted(target, true); err == nil {
		t.Error("a directory below an empty mount point was accepted")
	}
	must(t, os.Mkdir(dir+"/mesh", 0o700))
	must(t, os.WriteFile(dir+"/mesh/config", nil, 0o600))
	must(t, CheckMounted(target, true))

	must(t, os.Mkdir(target.Location, 0o700))
	must(t, os.Rename(dir+"/mesh", target.Location+"/mesh")) // as if the first key's backups had been deleted
	must(t, CheckMounted(Target{Location: LocationForKey(dir, "age1third")}, true))
}
