"""The DHT, Chord and overlays, as the chapter has them."""
