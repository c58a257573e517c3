package catalogue

import (
	"encoding/json"
	"slices"

	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/textfile"
	"github.com/mesh-control/mesh/schema"
)

// withoutForeignFiles removes the files that are named module.json, but are part of an application. A snapshot holds one
// module, so that is every file below its root. recorded has the directories that the catalogue already lists.
func withoutForeignFiles(url string, snapshot *source.Snapshot, files []source.File, recorded map[string]string) []source.File {
	isUpload, directories := upload.ModuleOf(url) != "", map[string]bool{}
	for _, f := range files {
		directories[f.Path] = true
	}
	return slices.DeleteFunc(files, func(f source.File) bool {
		if isUpload {
			return f.Path != ""
		}
		if _, isRecorded := recorded[f.Path]; isRecorded || f.Problem != "" || !isBelowAny(f.Path, directories) {
			return false
		}
		text, err := snapshot.Read(f.Blob)
		return err == nil && isForeignDocument(textfile.ToUTF8(text))
	})
}

// isForeignDocument reports whether text is JSON that neither is a module nor tries to build or run anything.
func isForeignDocument(text []byte) bool {
	var keys struct{ Artifacts, Resources, Compose json.RawMessage }
	_ = json.Unmarshal(text, &keys) // a list has no keys
	if !json.Valid(text) || len(keys.Artifacts)+len(keys.Resources)+len(keys.Compose) > 0 {
		return false
	}
	_, err := schema.ParseModule(source.FileName, text)
	return err != nil
}
