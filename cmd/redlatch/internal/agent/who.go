package agent

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
)

type whoRequest struct {
	header

	Name  string `json:"name"`
	Brief bool   `json:"brief"` // omit the once jobs and the pause
}

func (r *whoRequest) start(ctx context.Context, s *session, c call) error {
	return c.respondAsync(func() (response, error) {
		lock, err := s.Who(context.WithoutCancel(ctx), r.Name, r.Brief)
		if err != nil {
			return response{}, err
		}
		var status any
		decoder := json.NewDecoder(strings.NewReader(s.agent.cfg.Redact(view.JSON(lock))))
		decoder.UseNumber()
		err = decoder.Decode(&status)
		quoteFences(status)
		return response{Status: status}, err
	})
}

// quoteFences converts every fence in a decoded document to a string.
func quoteFences(doc any) {
	switch doc := doc.(type) {
	case []any:
		for _, element := range doc {
			quoteFences(element)
		}
	case map[string]any:
		if fence, ok := doc["fence"].(json.Number); ok {
			doc["fence"] = fence.String()
		}
		for _, value := range doc {
			quoteFences(value)
		}
	}
}
