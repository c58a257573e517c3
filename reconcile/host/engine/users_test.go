package engine

import (
	"fmt"
	"strings"
	"testing"
)

func TestLookupUser(t *testing.T) {
	t.Parallel()
	files := map[string]string{"/etc/passwd": "# note\nweb:x:1000:2000::/:\n", "/etc/group": "staff:x:50:\n"}
	for user, want := range map[string]string{
		"": "0:0 <nil>", "web": "1000:2000 <nil>", "1000": "1000:2000 <nil>", "7": "7:0 <nil>", "7:8": "7:8 <nil>", "web:staff": "1000:50 <nil>",
		"absent": `user "absent" is not in`, "web:absent": `group "absent" is not in`,
	} {
		uid, gid, err := resolveImageUIDAndGID(user, func(name string) (string, error) { return files[name], nil })
		if got := fmt.Sprintf("%d:%d %v", uid, gid, err); !strings.Contains(got, want) {
			t.Errorf("resolveImageUIDAndGID(%q) = %s, want %s", user, got, want)
		}
	}
}

func FuzzLookupUser(f *testing.F) {
	f.Add("web:web", "web:x:-1:2:\n")
	f.Fuzz(func(t *testing.T, user, table string) {
		if uid, gid, _ := resolveImageUIDAndGID(user, func(string) (string, error) { return table, nil }); uid < 0 || gid < 0 {
			t.Errorf("resolveImageUIDAndGID(%q) = %d:%d", user, uid, gid)
		}
	})
}
