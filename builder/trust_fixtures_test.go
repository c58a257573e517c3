package builder_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	memory "github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/secure-systems-lab/go-securesystemslib/dsse"
	"github.com/sigstore/sigstore/pkg/cryptoutils"

	"github.com/mesh-control/mesh/registry"
)

// realCosign, if set, is the path of a cosign 3 that signs the tests' images. Package cosign always tests recorded output.
var realCosign = os.Getenv("MESH_TEST_COSIGN")

// signingRegistry is an external registry on loopback, whose images are signed in one of cosign's formats.
type signingRegistry struct {
	*httptest.Server
	t       *testing.T
	host    string
	bundles bool
}

func newSigningRegistry(t *testing.T, bundles, referrersAPI bool) *signingRegistry {
	server := httptest.NewServer(memory.New(memory.WithReferrersSupport(referrersAPI), memory.Logger(log.New(io.Discard, "", 0))))
	t.Cleanup(server.Close)
	return &signingRegistry{Server: server, t: t, host: server.Listener.Addr().String(), bundles: bundles}
}

func valueOf[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newImageKey() *ecdsa.PrivateKey { return valueOf(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

// rule requires key for the images that push creates.
func (s *signingRegistry) rule(key *ecdsa.PrivateKey) map[string][]string {
	return map[string][]string{s.host + "/acme": {string(valueOf(cryptoutils.MarshalPublicKeyToPEM(key.Public())))}}
}

// push creates an image for two platforms, and returns its reference.
func (s *signingRegistry) push(repository string) string {
	var index v1.ImageIndex = empty.Index
	for _, arch := range []string{runtime.GOARCH, "riscv64"} {
		image := valueOf(random.Image(64, 1))
		config := valueOf(image.ConfigFile())
		config.OS, config.Architecture = "linux", arch
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: valueOf(mutate.ConfigFile(image, config)), Platform: config.Platform(),
		})
	}
	reference := s.host + "/acme/" + repository + ":1"
	noError(s.t, remote.WriteIndex(valueOf(name.NewTag(reference)), index))
	return reference
}

func resolveImage(reference string) name.Digest {
	tag := valueOf(name.NewTag(reference))
	return tag.Digest(valueOf(remote.Head(tag)).Digest.String())
}

func classicSignatureTag(image name.Digest) name.Tag {
	return image.Tag(registry.ReferrersTag(image.DigestStr()) + ".sig")
}

func (s *signingRegistry) sign(reference string, key *ecdsa.PrivateKey) string {
	image := resolveImage(reference)
	switch {
	case realCosign != "":
		dir := s.t.TempDir()
		noError(s.t, os.WriteFile(filepath.Join(dir, "key.pem"), valueOf(cryptoutils.MarshalPrivateKeyToPEM(key)), 0o600))
		for _, args := range []string{
			"import-key-pair --key key.pem -o cosign",
			fmt.Sprintf("sign -y --key cosign.key --use-signing-config=false --tlog-upload=false --new-bundle-format=%t %s", s.bundles, image),
		} {
			command := exec.Command(realCosign, strings.Fields(args)...)
			// Without a mirror, cosign would ask Sigstore's servers for their root of trust.
			command.Dir, command.Env = dir, []string{"COSIGN_PASSWORD=", "HOME=" + dir, "TUF_MIRROR=" + s.URL, "HTTPS_PROXY=" + s.URL}
			if output, err := command.CombinedOutput(); err != nil {
				s.t.Fatalf("cosign %s: %v: %s", args, err, output)
			}
		}
	case s.bundles:
		s.attest(reference, key, "https://sigstore.dev/cosign/sign/v1")
	default:
		payload := fmt.Appendf(nil, `{"critical": {"image": {"docker-manifest-digest": %q}, "type": "cosign container image signature"}}`, image.DigestStr())
		noError(s.t, remote.Write(classicSignatureTag(image), valueOf(mutate.Append(empty.Image, mutate.Addendum{
			Layer:       static.NewLayer(payload, "application/vnd.dev.cosign.simplesigning.v1+json"),
			Annotations: map[string]string{"dev.cosignproject.cosign/signature": signMessage(key, payload)},
		}))))
	}
	return reference
}

func signMessage(key *ecdsa.PrivateKey, message []byte) string {
	sum := sha256.Sum256(message)
	return base64.StdEncoding.EncodeToString(valueOf(ecdsa.SignASN1(rand.Reader, key, sum[:])))
}

func (s *signingRegistry) attest(reference string, key *ecdsa.PrivateKey, predicate string) string {
	const payloadType = "application/vnd.in-toto+json"
	image := resolveImage(reference)
	statement := fmt.Appendf(nil, `{"predicateType": %q, "subject": [{"digest": {"sha256": %q}}]}`, predicate, image.DigestStr()[len("sha256:"):])
	bundle := fmt.Appendf(nil, `{"dsseEnvelope": {"payloadType": %q, "payload": %q, "signatures": [{"sig": %q}]}}`,
		payloadType, base64.StdEncoding.EncodeToString(statement), signMessage(key, dsse.PAE(payloadType, statement)))
	s.attachBundle(image, bundle)
	return reference
}

func (s *signingRegistry) attachBundle(image name.Digest, bundle []byte) {
	artifact := valueOf(mutate.AppendLayers(empty.Image, static.NewLayer(bundle, "application/vnd.dev.sigstore.bundle.v0.3+json")))
	artifact = mutate.ConfigMediaType(mutate.MediaType(artifact, types.OCIManifestSchema1), "application/vnd.oci.empty.v1+json")
	artifact = mutate.Subject(artifact, *valueOf(remote.Head(image))).(v1.Image)
	noError(s.t, remote.Write(image.Digest(valueOf(artifact.Digest()).String()), artifact))
}

// copySignature attaches one image's signature to another, and returns the latter.
func (s *signingRegistry) copySignature(from, to string) string {
	source, target := resolveImage(from), resolveImage(to)
	if !s.bundles {
		noError(s.t, remote.Write(classicSignatureTag(target), valueOf(remote.Image(classicSignatureTag(source)))))
		return to
	}
	listed := valueOf(valueOf(remote.Referrers(source)).IndexManifest()).Manifests[0]
	body := valueOf(valueOf(valueOf(remote.Image(source.Digest(listed.Digest.String()))).Layers())[0].Compressed())
	defer body.Close()
	s.attachBundle(target, valueOf(io.ReadAll(body)))
	return to
}
