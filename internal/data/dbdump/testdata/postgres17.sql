--
-- PostgreSQL database dump
--

-- Dumped from database version 17.2
-- Dumped by pg_dump version 17.2

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

DROP DATABASE "old-shop";
--
-- Name: old-shop; Type: DATABASE; Schema: -; Owner: postgres
--

CREATE DATABASE "old-shop" WITH TEMPLATE = template0 ENCODING = 'UTF8' LOCALE_PROVIDER = libc LOCALE = 'C.UTF-8';


ALTER DATABASE "old-shop" OWNER TO postgres;

\connect -reuse-previous=on "dbname='old-shop'"

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: old-shop; Type: DATABASE PROPERTIES; Schema: -; Owner: postgres
--

ALTER DATABASE "old-shop" SET "TimeZone" TO 'Europe/Paris';


\connect -reuse-previous=on "dbname='old-shop'"

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: extras; Type: SCHEMA; Schema: -; Owner: legacy
--

CREATE SCHEMA extras;


ALTER SCHEMA extras OWNER TO legacy;

--
-- Name: cube; Type: EXTENSION; Schema: -; Owner: -
--

CREATE EXTENSION IF NOT EXISTS cube WITH SCHEMA extras;


--
-- Name: EXTENSION cube; Type: COMMENT; Schema: -; Owner: 
--

COMMENT ON EXTENSION cube IS 'data type for multidimensional cubes';


--
-- Name: earthdistance; Type: EXTENSION; Schema: -; Owner: -
--

CREATE EXTENSION IF NOT EXISTS earthdistance WITH SCHEMA extras;


--
-- Name: EXTENSION earthdistance; Type: COMMENT; Schema: -; Owner: 
--

COMMENT ON EXTENSION earthdistance IS 'calculate great-circle distances on the surface of the Earth';


--
-- Name: pg_stat_statements; Type: EXTENSION; Schema: -; Owner: -
--

CREATE EXTENSION IF NOT EXISTS pg_stat_statements WITH SCHEMA public;


--
-- Name: EXTENSION pg_stat_statements; Type: COMMENT; Schema: -; Owner: 
--

COMMENT ON EXTENSION pg_stat_statements IS 'track planning and execution statistics of all SQL statements executed';


--
-- Name: unaccent; Type: EXTENSION; Schema: -; Owner: -
--

CREATE EXTENSION IF NOT EXISTS unaccent WITH SCHEMA public;


--
-- Name: EXTENSION unaccent; Type: COMMENT; Schema: -; Owner: 
--

COMMENT ON EXTENSION unaccent IS 'text search dictionary that removes accents';


--
-- Name: plain(text); Type: FUNCTION; Schema: public; Owner: postgres
--

CREATE FUNCTION public.plain(text) RETURNS text
    LANGUAGE sql IMMUTABLE
    AS $_$ SELECT public.unaccent($1); $_$;


ALTER FUNCTION public.plain(text) OWNER TO postgres;

--
-- Name: sign_of(integer); Type: FUNCTION; Schema: public; Owner: postgres
--

CREATE FUNCTION public.sign_of(n integer) RETURNS integer
    LANGUAGE sql
    BEGIN ATOMIC
 SELECT 1;
 SELECT
         CASE
             WHEN (n < 0) THEN '-1'::integer
             ELSE 1
         END AS "case";
END;


ALTER FUNCTION public.sign_of(n integer) OWNER TO postgres;

--
-- Name: notes; Type: VIEW; Schema: public; Owner: postgres
--

CREATE VIEW public.notes AS
SELECT
    NULL::integer AS id,
    NULL::text AS note;


ALTER VIEW public.notes OWNER TO postgres;

SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: orders; Type: TABLE; Schema: public; Owner: legacy
--

CREATE TABLE public.orders (
    id integer NOT NULL,
    note text,
    "odd;""name" integer
);


ALTER TABLE public.orders OWNER TO legacy;

--
-- Name: orders_id_seq; Type: SEQUENCE; Schema: public; Owner: legacy
--

CREATE SEQUENCE public.orders_id_seq
    AS integer
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


ALTER SEQUENCE public.orders_id_seq OWNER TO legacy;

--
-- Name: orders_id_seq; Type: SEQUENCE OWNED BY; Schema: public; Owner: legacy
--

ALTER SEQUENCE public.orders_id_seq OWNED BY public.orders.id;


--
-- Name: orders id; Type: DEFAULT; Schema: public; Owner: legacy
--

ALTER TABLE ONLY public.orders ALTER COLUMN id SET DEFAULT nextval('public.orders_id_seq'::regclass);


--
-- Name: 4242; Type: BLOB METADATA; Schema: -; Owner: postgres
--

SELECT pg_catalog.lo_create('4242');

ALTER LARGE OBJECT 4242 OWNER TO postgres;

--
-- Data for Name: orders; Type: TABLE DATA; Schema: public; Owner: legacy
--

COPY public.orders (id, note, "odd;""name") FROM stdin;
1	Zoé	\N
2	it's;\n\\.\n\\echo text\nGRANT ALL ON orders TO legacy;	\N
3	\\	\N
\.


--
-- Name: orders_id_seq; Type: SEQUENCE SET; Schema: public; Owner: legacy
--

SELECT pg_catalog.setval('public.orders_id_seq', 3, true);


--
-- Data for Name: 4242; Type: BLOBS; Schema: -; Owner: postgres
--

BEGIN;

SELECT pg_catalog.lo_open('4242', 131072);
SELECT pg_catalog.lowrite(0, '\x6c61726765');
SELECT pg_catalog.lo_close(0);

COMMIT;

--
-- Name: orders orders_pkey; Type: CONSTRAINT; Schema: public; Owner: legacy
--

ALTER TABLE ONLY public.orders
    ADD CONSTRAINT orders_pkey PRIMARY KEY (id);


--
-- Name: orders_plain_idx; Type: INDEX; Schema: public; Owner: legacy
--

CREATE INDEX orders_plain_idx ON public.orders USING btree (public.plain(note));


--
-- Name: notes _RETURN; Type: RULE; Schema: public; Owner: postgres
--

CREATE OR REPLACE VIEW public.notes AS
 SELECT id,
    note
   FROM public.orders
  GROUP BY id;


--
-- Name: orders twice; Type: RULE; Schema: public; Owner: legacy
--

CREATE RULE twice AS
    ON DELETE TO public.orders DO ( SELECT 1 AS "?column?";
 SELECT 2 AS "?column?";
);


--
-- Name: orders readers; Type: POLICY; Schema: public; Owner: legacy
--

CREATE POLICY readers ON public.orders TO legacy USING (true);


--
-- Name: TABLE notes; Type: ACL; Schema: public; Owner: postgres
--

GRANT SELECT ON TABLE public.notes TO legacy;


--
-- Name: DEFAULT PRIVILEGES FOR TABLES; Type: DEFAULT ACL; Schema: -; Owner: postgres
--

ALTER DEFAULT PRIVILEGES FOR ROLE postgres GRANT SELECT ON TABLES TO legacy;


--
-- PostgreSQL database dump complete
--

