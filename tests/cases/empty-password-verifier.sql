-- The verifier of an empty password clears the password, as the empty string does.
CREATE ROLE case_empty_verifier PASSWORD 'something';
SELECT rolpassword IS NULL FROM pg_authid WHERE rolname = 'case_empty_verifier';
ALTER ROLE case_empty_verifier PASSWORD 'SCRAM-SHA-256$4096:cXVpdmVyLXNhbHQtMDAwMQ==$+qrP+z4eZHWg+B8pB8qiyj4i+RvZxN1XmoYbpzw7e8I=:7dcwOJLd0HnYCMFYTAvn7rMdZSGmUAf4vtdE1OYEHYI=';
SELECT rolpassword IS NULL FROM pg_authid WHERE rolname = 'case_empty_verifier';
DROP ROLE case_empty_verifier;
