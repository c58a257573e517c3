package backupstore

import (
	"slices"
	"strconv"
	"testing"
	"time"
)

func TestBackupsAfterAMistakeKeepTheOneBeforeIt(t *testing.T) {
	keep := Retention{Last: 3, Hours: 48, Daily: 7, Weekly: 4, Monthly: 6}
	kept := []Backup{{ID: "good", Time: firstTime}}
	for hour := 1; hour <= 48; hour++ {
		later := Backup{ID: strconv.Itoa(hour), Time: firstTime.Add(time.Duration(hour) * time.Hour)}
		kept = Retain(slices.Insert(kept, 0, later), keep)
		if got, want := kept[len(kept)-1].ID == "good", hour < 48; got != want {
			t.Fatalf("after %d hours, the first backup is kept = %t, want %t", hour, got, want)
		}
	}
}

func TestNamedBackupOutlastsTheOtherRules(t *testing.T) {
	backups := []Backup{{ID: "newest"}, {ID: "empty"}, {ID: "full"}}
	if kept := Retain(backups, Retention{Last: 1, IDs: []string{"full"}}); len(kept) != 2 || kept[1].ID != "full" {
		t.Errorf("kept = %+v, want the newest and the named one", kept)
	}
}
