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

type partVisitor func(f format, text string) error

// forEachPart visits each part of a MIME file, or the whole of any other.
func forEachPart(text string, visit partVisitor) error {
	if f := formatOf(text); f != formatMIME {
		return visit(f, text)
	}
	message, err := mail.ReadMessage(strings.NewReader(text))
	if err != nil {
		return err
	}
	return visitPart(textproto.MIMEHeader(message.Header), message.Body, visit)
}

func visitPart(header textproto.MIMEHeader, body io.Reader, visit partVisitor) error {
	mediaType, parameters, _ := mime.ParseMediaType(header.Get("Content-Type")) // without a type, the first line decides
	if strings.HasPrefix(mediaType, "multipart/") && parameters["boundary"] != "" {
		return visitMultipart(body, parameters["boundary"], visit)
	}
	if strings.EqualFold(header.Get("Content-Transfer-Encoding"), "base64") {
		body = base64.NewDecoder(base64.StdEncoding, body)
	}
	text, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	f := formatOf(string(text))
	if f == formatUnknown && mediaType == "text/cloud-config" {
		f = formatCloudConfig
	}
	return visit(f, string(text))
}

func visitMultipart(body io.Reader, boundary string, visit partVisitor) error {
	// cloud-init does not require the closing boundary.
	parts := multipart.NewReader(io.MultiReader(body, strings.NewReader("\n--"+boundary+"--\n")), boundary)
	for number := 1; ; number++ {
		part, err := parts.NextPart()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = visitPart(part.Header, part, visit)
		}
		if err != nil {
			return fmt.Errorf("part %d: %w", number, err)
		}
	}
}
