package backupfile_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"maps"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
)

const secretText = "the signing key"

func writeSplit(t *testing.T, k backupfile.Key, at time.Time, secret, image []byte) []byte {
	t.Helper()
	var stored bytes.Buffer
	w, err := backupfile.CreateSplit(&stored, k.Recipient(), at)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []func() error{
		func() error { return w.Add("secret", int64(len(secret)), bytes.NewReader(secret)) },
		w.EndSecrets,
		func() error { return w.Add("image", int64(len(image)), bytes.NewReader(image)) },
		w.Close,
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
	if w.Size() != int64(stored.Len()) {
		t.Errorf("size = %d, want %d", w.Size(), stored.Len())
	}
	return stored.Bytes()
}

func readEntries(t *testing.T, file io.Reader, k backupfile.Key) map[string][]byte {
	t.Helper()
	r, err := backupfile.Open(file, k)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	entries := map[string][]byte{}
	for {
		name, _, err := r.Next()
		if errors.Is(err, io.EOF) {
			return entries
		}
		if err != nil {
			t.Fatal(err)
		}
		if entries[name], err = io.ReadAll(r); err != nil {
			t.Fatal(err)
		}
	}
}

func randomBytes(size int) []byte {
	content := make([]byte, size)
	_, _ = rand.Read(content)
	return content
}

func TestJoinTurnsASplitBackupIntoAFile(t *testing.T) {
	t.Parallel()
	k := newKey(t)
	want := map[string][]byte{"secret": randomBytes(3 << 20), "image": randomBytes(100_000)}
	var file bytes.Buffer
	if err := backupfile.Join(&file, bytes.NewReader(writeSplit(t, k, time.Now(), want["secret"], want["image"])), k); err != nil {
		t.Fatal(err)
	}
	if got := readEntries(t, &file, k); !maps.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("the file has %d entries, want the %d that were written, with their content", len(got), len(want))
	}
}

func TestSplitBackupsShareTheirImagesAndHideTheirSecrets(t *testing.T) {
	t.Parallel()
	k := newKey(t)
	image := randomBytes(100_000)
	first := writeSplit(t, k, time.Now(), []byte(secretText), image)
	second := writeSplit(t, k, time.Now().Add(time.Hour), []byte(secretText), image)
	const headerSize = 512
	if tail := first[bytes.Index(first, image)-headerSize:]; !bytes.HasSuffix(second, tail) {
		t.Error("the backups differ from the image's header on, want equal bytes")
	}
	if bytes.Contains(first, []byte(secretText)) {
		t.Error("the secret is not encrypted")
	}
}

func TestJoinCopiesTheFileOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	stored := writeArchive(t, newKey(t), 1000)
	var file bytes.Buffer
	if err := backupfile.Join(&file, bytes.NewReader(stored), newKey(t)); err != nil || !bytes.Equal(file.Bytes(), stored) {
		t.Errorf("Join wrote %d bytes with the error %v, want the same %d", file.Len(), err, len(stored))
	}
}

func TestJoinRefusesAWrongKeyAndACutBackup(t *testing.T) {
	t.Parallel()
	k := newKey(t)
	stored := writeSplit(t, k, time.Now(), []byte(secretText), randomBytes(100_000))
	if err := backupfile.Join(io.Discard, bytes.NewReader(stored), newKey(t)); !errors.Is(err, backupfile.ErrKey) {
		t.Errorf("error with another key = %v, want %v", err, backupfile.ErrKey)
	}
	for _, size := range []int{20, 100, 30_000, len(stored) - 50_000} {
		if err := backupfile.Join(io.Discard, bytes.NewReader(stored[:size]), k); err == nil {
			t.Errorf("Join accepted the first %d of %d bytes", size, len(stored))
		}
	}
}
