package redlatch

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
)

// maxEscaped leaves room in a name for two escaped segments and a prefix.
const maxEscaped = 64

// Escape turns any text, such as a URL or an email address, into one segment of a lock name, of at
// most 64 bytes. Different texts give different segments, and the result is the same in all releases
// and in Python.
//
// ASCII letters and digits are kept, as are "-", "_" and "." after the first byte. Other bytes
// become %XX, and the empty text becomes "%". A longer result is cut and ends with "~" and the
// SHA-256 hash of the text.
func Escape(text string) string {
	if text == "" {
		return "%"
	}
	var b []byte
	for i, c := range []byte(text[:min(len(text), maxEscaped+1)]) {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', i > 0 && (c == '-' || c == '_' || c == '.'):
			b = append(b, c)
		default:
			b = fmt.Appendf(b, "%%%02X", c)
		}
	}
	if len(b) <= maxEscaped {
		return string(b)
	}
	sum := sha256.Sum256([]byte(text))
	hash := "~" + base64.RawURLEncoding.EncodeToString(sum[:])
	return string(b[:maxEscaped-len(hash)]) + hash
}
