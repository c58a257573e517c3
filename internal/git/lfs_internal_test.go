package git

import (
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
)

func FuzzParseLFSPointer(f *testing.F) {
	pointer := "version https://git-lfs.github.com/spec/v1\noid sha256:" + strings.Repeat("ab", 32) + "\nsize 12\n"
	for _, seed := range []string{pointer, pointer[:60], pointer + "x", strings.ReplaceAll(pointer, "\n", "\r\n"), strings.Replace(pointer, "12", "-1", 1)} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		object, err := ParseLFSPointer(data)
		if object == nil {
			return
		}
		if hash, hexErr := hex.DecodeString(object.OID); err != nil || hexErr != nil || len(hash) != 32 || object.Size < 0 {
			t.Fatalf("ParseLFSPointer(%q) = %+v, %v, want a SHA-256 and a size", data, object, err)
		}
		again, err := ParseLFSPointer(fmt.Appendf(nil, "version https://git-lfs.github.com/spec/v1\noid sha256:%s\nsize %d\n", object.OID, object.Size))
		if err != nil || *again != *object {
			t.Fatalf("the canonical pointer of %+v parses as %+v, %v", object, again, err)
		}
	})
}

func TestCheckLFSLink(t *testing.T) {
	t.Parallel()
	for link, allowed := range map[string]bool{
		"https://store.example/x?signature=1": true, "http://git.example/x": false, "file:///objects/x": false, "/relative": false, "https://": false,
	} {
		if err := checkLFSLink("https://git.example/app.git/info/lfs", link); (err == nil) != allowed {
			t.Errorf("checkLFSLink(%s) = %v, want allowed: %t", link, err, allowed)
		}
	}
}
