package backupfile_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"golang.org/x/text/encoding/unicode"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
)

func newKey(t *testing.T) backupfile.Key {
	t.Helper()
	k, err := backupfile.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// writeArchive returns a backup with a summary, a random entry of the given size, and a multi-part entry.
func writeArchive(t *testing.T, k backupfile.Key, size int) []byte {
	t.Helper()
	var file bytes.Buffer
	w, err := backupfile.Create(&file, k.Recipient(), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := w.AddJSON(backupfile.SummaryName, backupfile.Summary{Format: 1, Mesh: "lab"}); err != nil {
		t.Fatal(err)
	}
	content := make([]byte, size)
	_, _ = rand.Read(content)
	parts := w.Parts("parts")
	for range 30 {
		if _, err := parts.Write(make([]byte, 100_000)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(w.Add("content", int64(size), bytes.NewReader(content)), parts.Close(), w.Close()); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func TestRoundTripRequiresMatchingKey(t *testing.T) {
	t.Parallel()
	recoveryKey := newKey(t)
	for _, size := range []int{0, 1, 65_000, 65_536, 300_000} {
		file := writeArchive(t, recoveryKey, size)
		r, err := backupfile.Open(bytes.NewReader(file), recoveryKey)
		if err != nil {
			t.Fatal(err)
		}
		total := map[string]int64{}
		for {
			name, entrySize, err := r.Next()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			n, err := io.Copy(io.Discard, r)
			if err != nil || n != entrySize {
				t.Fatalf("%s: read %d bytes, want %d: %v", name, n, entrySize, err)
			}
			total[name] += n
		}
		r.Close()
		if total["content"] != int64(size) || total["parts"] != 3_000_000 {
			t.Errorf("want %d content bytes and 3000000 in parts, got %v", size, total)
		}
		if _, err := backupfile.Verify(bytes.NewReader(file), newKey(t)); !errors.Is(err, backupfile.ErrKey) {
			t.Errorf("wrong key: err = %v, want ErrKey", err)
		}
	}
}

func TestVerifyDistinguishesTruncationFromDamage(t *testing.T) {
	t.Parallel()
	recoveryKey := newKey(t)
	file := writeArchive(t, recoveryKey, 200_000)
	if _, err := backupfile.Verify(bytes.NewReader(file), recoveryKey); err != nil {
		t.Fatal(err)
	}
	// The header ends with its MAC and a nonce. Damage to the wrapped key in it looks like another key.
	payload := bytes.Index(file, []byte("\n--- ")) + 65
	for _, at := range []int{1, 30, 100, payload + 6, payload + 46, payload + 816, len(file) / 2, len(file) - 70_000, len(file) - 65_552, len(file) - 500, len(file) - 1} {
		if _, err := backupfile.Verify(bytes.NewReader(file[:at]), recoveryKey); !errors.Is(err, backupfile.ErrCut) {
			t.Errorf("truncated at %d of %d: err = %v, want ErrCut", at, len(file), err)
		}
	}
	for _, at := range []int{payload + 6, payload + 56, payload + 816, len(file) / 2, len(file) - 70_000, len(file) - 500, len(file) - 1} {
		damaged := bytes.Clone(file)
		damaged[at] ^= 4
		if _, err := backupfile.Verify(bytes.NewReader(damaged), recoveryKey); !errors.Is(err, backupfile.ErrDamaged) {
			t.Errorf("damaged at %d of %d: err = %v, want ErrDamaged", at, len(file), err)
		}
	}
	for name, other := range map[string]string{"empty": "", "text": "something else altogether\n", "zeros": strings.Repeat("\x00", 1000)} {
		if _, err := backupfile.Verify(strings.NewReader(other), recoveryKey); !errors.Is(err, backupfile.ErrNoBackup) {
			t.Errorf("%s file: err = %v, want ErrNoBackup", name, err)
		}
	}
	broken := errors.New("the disk is gone")
	interrupted := io.MultiReader(bytes.NewReader(file[:100_000]), failingReader{broken})
	if _, err := backupfile.Verify(interrupted, recoveryKey); !errors.Is(err, broken) {
		t.Errorf("unreadable file: err = %v, want the read error", err)
	}
}

type failingReader struct{ err error }

func (f failingReader) Read([]byte) (int, error) { return 0, f.err }

func TestReadKeyIgnoresSurroundingText(t *testing.T) {
	t.Parallel()
	recoveryKey := newKey(t)
	text := recoveryKey.Text("lab", time.Now())
	for name, input := range map[string]string{
		"key file": text, "key line only": strings.Split(text, "\n")[2], "lowercase": strings.ToLower(text),
		"a note": "Dear all,\n\n> the key is  " + strings.Split(text, "\n")[2] + " \r\n",
	} {
		if read, err := backupfile.ReadKey(strings.NewReader(input)); err != nil || read.Recipient() != recoveryKey.Recipient() {
			t.Errorf("%s: err = %v, want the original key", name, err)
		}
	}
	for name, wrong := range map[string]string{
		"empty": "", "public key": recoveryKey.Recipient(), "truncated key": strings.Split(text, "\n")[2][:40],
	} {
		if _, err := backupfile.ReadKey(strings.NewReader(wrong)); err == nil || !strings.Contains(err.Error(), "recovery key") {
			t.Errorf("%s: err = %v, want a recovery key error", name, err)
		}
	}
}

func TestJoinedReadsEveryPart(t *testing.T) {
	t.Parallel()
	for _, following := range []string{"", "other"} {
		key := newKey(t)
		var file bytes.Buffer
		w, err := backupfile.Create(&file, key.Recipient(), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		for name := range strings.FieldsSeq("rows rows rows " + following) {
			err = errors.Join(err, w.Add(name, 2, strings.NewReader("ab")))
		}
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		r, err := backupfile.Open(&file, key)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(r.Close)
		if _, _, err := r.Next(); err != nil {
			t.Fatal(err)
		}
		if text, err := io.ReadAll(r.Joined("rows")); string(text) != "ababab" || err != nil {
			t.Errorf("joined parts = %q, %v; want ababab", text, err)
		}
		if name, _, err := r.Next(); name != following || errors.Is(err, io.EOF) != (following == "") {
			t.Errorf("next entry = %q, %v; want %q", name, err, following)
		}
	}
}

func TestKeyOfAnEarlierReleaseStillWorks(t *testing.T) {
	identity, err := age.GenerateX25519Identity() //nolint:staticcheck // as earlier releases did
	if err != nil {
		t.Fatal(err)
	}
	key, err := backupfile.ReadKey(strings.NewReader(identity.String()))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := key.Recipient(), identity.Recipient().String(); got != want {
		t.Errorf("Recipient = %s, want %s", got, want)
	}
	if err := backupfile.CheckRecipient(key.Recipient()); err != nil {
		t.Error(err)
	}
	if _, err := backupfile.Open(bytes.NewReader(writeArchive(t, key, 10)), key); err != nil {
		t.Error(err)
	}
}

func TestNewKeyIsPostQuantumAndSurvivesPowerShell(t *testing.T) {
	key := newKey(t)
	if !strings.HasPrefix(key.Recipient(), "age1pq1") {
		t.Errorf("Recipient = %.20s, want a post-quantum key", key.Recipient())
	}
	saved, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(key.Text("lab", time.Now()))
	if err != nil {
		t.Fatal(err)
	}
	read, err := backupfile.ReadKey(strings.NewReader(saved))
	if err != nil || read.Recipient() != key.Recipient() {
		t.Errorf("ReadKey = %.20s, %v; want %.20s", read.Recipient(), err, key.Recipient())
	}
}
