package backupfile

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"
)

// writeWithout writes a mesh's backup without one entry or file, and returns what its writer and a reader find missing.
func writeWithout(t *testing.T, omitted string) (written, read error) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	files := map[string][]byte{PortsFile: []byte("{}")}
	for _, name := range requiredKeys {
		files["genesis/keys/"+name] = []byte("key")
	}
	identity := map[string][]byte{"identity.key": []byte("key"), "sealing.key": []byte("key")}
	delete(files, omitted)
	delete(identity, omitted)
	summary := Summary{Format: Format, Migrations: map[string][]string{"mesh": {"first"}}}
	for _, name := range requiredModules {
		if name != omitted {
			summary.Held = append(summary.Held, Module{Module: name, Digest: name})
		}
	}
	key, err := NewKey()
	must(err)
	var file bytes.Buffer
	w, err := Create(&file, key.Recipient(), time.Now())
	must(err)
	for _, entry := range []struct {
		name     string
		document any
	}{
		{SummaryName, summary},
		{InstallationName, map[string]any{"files": files, "identity": identity}},
		{TablesName, map[string]any{"tables": []string{"orders"}}},
		{RowsName + "shop.orders", "row"},
		{PieceName + "1", piece{Digest: "layer"}}, {ContentName + "1", "layer"},
		{PieceName + "2", piece{Digest: "controller"}}, {ContentName + "2", "manifest"},
		{PieceName + "3", piece{Digest: "layer", From: "controller"}},
		{PieceName + "4", piece{Digest: "catalogue"}}, {ContentName + "4", "manifest"},
	} {
		if entry.name != omitted {
			must(w.AddJSON(entry.name, entry.document))
		}
	}
	must(w.Close())
	contents, err := Inspect(&file, key)
	must(err)
	return w.Check(), contents.Check()
}

func TestWriterAndReaderNameEachMissingPart(t *testing.T) {
	if written, read := writeWithout(t, ""); written != nil || read != nil {
		t.Fatalf("errors for a complete backup = %v and %v, want none", written, read)
	}
	for omitted, want := range map[string]string{
		InstallationName:          "the keys ca.pem",
		"genesis/keys/ca-key.pem": "the keys ca-key.pem",
		"sealing.key":             "the keys sealing.key",
		PortsFile:                 "the ports",
		TablesName:                "the database's tables",
		RowsName + "shop.orders":  "the database's tables",
		PieceName + "1":           "registry object 1",
		ContentName + "2":         "registry object 2",
		PieceName + "4":           "the images of catalogue",
		"controller":              "the module controller",
	} {
		t.Run(omitted, func(t *testing.T) {
			written, read := writeWithout(t, omitted)
			for _, err := range []error{written, read} {
				if !errors.Is(err, ErrIncomplete) || !strings.Contains(err.Error(), want) {
					t.Errorf("error = %v, want %q", err, want)
				}
			}
		})
	}
}
