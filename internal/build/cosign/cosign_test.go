package cosign

import (
	_ "embed"
	"encoding/json"
	"errors"
	"testing"
)

// recorded has the output of cosign 3.0.4 for each format and type of key. The private keys were discarded.
//
//go:embed testdata/cosign.json
var recorded []byte

const otherDigest = "sha256:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a"

type sample struct {
	Key, Digest, Content string
	Annotations          map[string]string
}

func readSamples(t testing.TB) (samples map[string]sample) {
	if err := json.Unmarshal(recorded, &samples); err != nil {
		t.Fatal(err)
	}
	return samples
}

func TestVerifyRecordedSignatures(t *testing.T) {
	samples := readSamples(t)
	for name, s := range samples {
		var others []string
		for _, other := range samples {
			if other.Key != s.Key {
				others = append(others, other.Key)
			}
		}
		for _, c := range []struct {
			keys   []string
			digest string
			want   error
		}{{[]string{others[0], s.Key}, s.Digest, nil}, {others, s.Digest, errOtherKey}, {[]string{s.Key}, otherDigest, errOtherImage}} {
			if err := Verify(c.keys, c.digest, s.Annotations, []byte(s.Content)); !errors.Is(err, c.want) {
				t.Errorf("%s: error = %v, want %v", name, err, c.want)
			}
		}
	}
}

func FuzzVerifyAcceptsNoOtherImage(f *testing.F) {
	samples := readSamples(f)
	for _, s := range samples {
		f.Add(s.Annotations[signatureAnnotation], s.Content)
	}
	f.Fuzz(func(t *testing.T, annotation, content string) {
		for _, annotations := range []map[string]string{nil, {signatureAnnotation: annotation}} {
			if Verify([]string{samples["p256 bundle"].Key}, otherDigest, annotations, []byte(content)) == nil {
				t.Errorf("%q was accepted for an image that the key never signed", content)
			}
		}
	})
}
