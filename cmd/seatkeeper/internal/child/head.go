package child

// Head keeps the first Limit bytes that are written to it.
type Head struct {
	Data  []byte
	Limit int
}

func (h *Head) Write(p []byte) (int, error) {
	h.Data = append(h.Data, p[:min(len(p), h.Limit-len(h.Data))]...)
	return len(p), nil
}
