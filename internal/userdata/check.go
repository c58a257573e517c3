package userdata

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/mail"
	"net/textproto"
	"strings"
)

type format int

const (
	formatUnknown format = iota
	formatCloudConfig
	formatArchive
	formatScript
	formatMIME
	formatOpaque // valid, but only the guest can interpret it
)

// formats lists the first lines that cloud-init accepts. The first match applies.
var formats = []struct {
	prefix string
	format format
}{
	{"#cloud-config-archive", formatArchive}, {"#cloud-config-jsonp", formatOpaque}, {"#cloud-config", formatCloudConfig},
	{"#!", formatScript}, {"#cloud-boothook", formatScript}, {"#part-handler", formatScript},
	{"#include", formatOpaque}, {"## template:", formatOpaque}, {"Content-Type:", formatMIME}, {"MIME-Version:", formatMIME},
}

func formatOf(text string) format {
	for _, f := range formats {
		if strings.HasPrefix(strings.TrimSpace(text), f.prefix) {
			return f.format
		}
	}
	return formatUnknown
}

// Check returns an error, with the line, if cloud-init would ignore the user data or a part of it.
func Check(text string) (err error) {
	switch formatOf(text) {
	case formatUnknown:
		err = errors.New("line 1: cloud-init would ignore the file; start it with #cloud-config, or with #! for a script")
	case formatCloudConfig:
		_, err = parseCloudConfig(text)
	case formatArchive:
		_, err = parseStrictYAML(text)
	case formatMIME:
		var message *mail.Message
		if message, err = mail.ReadMessage(strings.NewReader(text)); err == nil {
			err = checkPart(textproto.MIMEHeader(message.Header), message.Body)
		}
	}
	return err
}

func checkPart(header textproto.MIMEHeader, body io.Reader) error {
	mediaType, parameters, _ := mime.ParseMediaType(header.Get("Content-Type")) // without a type, the first line decides
	if strings.HasPrefix(mediaType, "multipart/") && parameters["boundary"] != "" {
		return checkParts(body, parameters["boundary"])
	}
	if strings.EqualFold(header.Get("Content-Transfer-Encoding"), "base64") {
		body = base64.NewDecoder(base64.StdEncoding, body)
	}
	text, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	if first := formatOf(string(text)); first == formatCloudConfig || (first == formatUnknown && mediaType == "text/cloud-config") {
		_, err = parseCloudConfig(string(text))
	}
	return err
}

func checkParts(body io.Reader, boundary string) error {
	// cloud-init does not require the closing boundary.
	parts := multipart.NewReader(io.MultiReader(body, strings.NewReader("\n--"+boundary+"--\n")), boundary)
	for number := 1; ; number++ {
		part, err := parts.NextPart()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = checkPart(part.Header, part)
		}
		if err != nil {
			return fmt.Errorf("part %d: %w", number, err)
		}
	}
}
