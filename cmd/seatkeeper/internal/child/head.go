package child

// Head is an io.Writer that keeps the first Limit bytes and discards the rest.
type Head struct {
	Data  []byte
	Limit int
}

func (h *Head) Write(p []byte) (int, error) {
	h.Data = append(h.Data, p[:min(len(p), h.Limit-len(h.Data))]...)
	return len(p), nil
}
