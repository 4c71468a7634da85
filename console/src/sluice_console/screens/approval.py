"""The approval screen."""

from fastapi import APIRouter

router = APIRouter()
