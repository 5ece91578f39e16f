"""Libraries of Lua functions: FUNCTION and FCALL."""
