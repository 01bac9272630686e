package filestore

import (
	"encoding/json"
	"sync/atomic"
)

// A bodyCache has the latest body with several claims that a Store has encoded. Each waiter of a busy
// semaphore reads the file several times, and usually finds that body. The zero value is empty.
type bodyCache struct {
	latest atomic.Pointer[cachedBody]
}

// A cachedBody is immutable.
type cachedBody struct {
	text   string
	fields recordJSON
}

// remember records that body is the encoding of fields.
func (c *bodyCache) remember(body []byte, fields recordJSON) {
	if len(fields.Claims) > 1 {
		c.latest.Store(&cachedBody{text: string(body), fields: fields})
	}
}

// decode returns the fields of body. The caller must not modify their slices and maps.
func (c *bodyCache) decode(body []byte) (fields recordJSON, err error) {
	if latest := c.latest.Load(); latest != nil && latest.text == string(body) {
		return latest.fields, nil
	}
	err = json.Unmarshal(body, &fields)
	return fields, err
}
