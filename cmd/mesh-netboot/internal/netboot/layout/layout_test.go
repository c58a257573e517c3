package layout

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func run(t testing.TB, input, program string, args ...string) string {
	t.Helper()
	testenv.RequireInstalled(t, program)
	cmd := exec.Command(program, args...)
	cmd.Stdin = strings.NewReader(input)
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", program, err, output)
	}
	return string(output)
}

func newImage(t testing.TB, script string) *os.File {
	image, err := os.Create(filepath.Join(t.TempDir(), "disk"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { image.Close() })
	image.Truncate(8 * mebibyte)
	if script != "" {
		run(t, script, "sfdisk", "--no-reread", "--no-tell-kernel", image.Name())
	}
	return image
}

var largeMBRWarning = regexp.MustCompile(`^The size of this disk.*`)

// The output of sfdisk includes its warnings, so a damaged table is not valid JSON.
func readPartitions(t *testing.T, disk *os.File) (id string, partitions []map[string]any) {
	var out struct {
		PartitionTable struct {
			ID         string
			Partitions []map[string]any
		}
	}
	text := run(t, "", "sfdisk", "--json", disk.Name())
	if json.Unmarshal([]byte(largeMBRWarning.ReplaceAllString(text, "")), &out) != nil {
		t.Fatalf("sfdisk printed %s", text)
	}
	return out.PartitionTable.ID, out.PartitionTable.Partitions
}

func TestAddSeedKeepsTheImagesPartitions(t *testing.T) {
	for name, c := range map[string]struct {
		script string
		size   int64
	}{
		"MBR":           {"label: dos\n,2M,L,*\n", 64 << 20},
		"MBR of 3 TiB":  {"label: dos\n,2M,L,*\n", 3 << 40},
		"GPT of 3 TiB":  {"label: gpt\n,2M,L\n", 3 << 40},
		"GPT with gaps": {"label: gpt\np1: start=4M, size=2M, name=root, attrs=LegacyBIOSBootable\np15: start=1M, size=2M, type=uefi\n", 64 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			disk := newImage(t, c.script)
			disk.WriteAt([]byte("boot code"), 0)
			id, before := readPartitions(t, disk)
			disk.Truncate(c.size)
			text := strings.Repeat("user data\n", 10_000)
			if err := AddSeed(disk, c.size, map[string]string{"user-data": text, "network-config": "version: 2"}); err != nil {
				t.Fatal(err)
			}
			newID, after := readPartitions(t, disk)
			code := make([]byte, 9)
			if disk.ReadAt(code, 0); newID != id || string(code) != "boot code" || len(after) != len(before)+1 {
				t.Fatalf("disk %s starts with %q and has %v; want %s, the boot code, and one more than %v", newID, code, after, id, before)
			}
			seed := fmt.Sprintf("%s@@%.0f", disk.Name(), after[1]["start"].(float64)*sectorSize)
			if kept := slices.Delete(after, 1, 2); fmt.Sprint(kept) != fmt.Sprint(before) {
				t.Errorf("partitions = %v, want %v", kept, before)
			}
			if listing := run(t, "", "mdir", "-i", seed); !strings.Contains(listing, "is CIDATA") || run(t, "", "mtype", "-i", seed, "::user-data") != text {
				t.Errorf("the partition has %s, want the label CIDATA and the user data", listing)
			}
		})
	}
}

func TestCheckRefusesUnusableImages(t *testing.T) {
	for want, script := range map[string]string{
		"no partition table": "", "no partitions": "label: gpt\n", "no unused entry": "label: dos\n,1M\n,1M\n,1M\n,1M,L\n", "truncated": "label: gpt\n,6M\n",
	} {
		if err := Check(newImage(t, script), 6*mebibyte); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Check = %v, want %q", err, want)
		}
	}
}

func FuzzCheck(f *testing.F) {
	image := newImage(f, "label: gpt\ntable-length: 4\n,2M\n")
	start := make([]byte, 3*sectorSize)
	image.ReadAt(start, 0)
	f.Add(start)
	f.Fuzz(func(t *testing.T, start []byte) {
		image := newImage(t, "")
		if image.WriteAt(start, 0); Check(image, 8*mebibyte) == nil {
			image.Truncate(16 * mebibyte)
			if err := AddSeed(image, 16*mebibyte, nil); err != nil {
				t.Errorf("AddSeed = %v, although Check passed", err)
			}
		}
	})
}
